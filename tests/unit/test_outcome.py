"""The plan of a dry run and the summary of a deploy, from the modules' results. molecule/default/tests/test_plan.py covers real hosts."""

from __future__ import annotations

import multiprocessing
import os
import re
from dataclasses import asdict
from types import SimpleNamespace

import pytest
from ansible import constants
from ansible.parsing.dataloader import DataLoader
from ansible.parsing.vault import VaultLib, VaultSecret
from ansible.template import Templar
from ansible_collections.celery_platform.stack.plugins.module_utils.host import pending_files
from ansible_collections.celery_platform.stack.plugins.module_utils.redis import spelling
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import (
    effects,
    outcome,
    outcome_text,
    recording,
    run_notes,
    shown_commands,
)

from support import REPOSITORY

REDIS = {"server": {"service": "redis-server.service"}}
RABBITMQ = {"service": "rabbitmq-server.service"}
SHOP = {"application": "shop", "state": "active"}
KEPT = {"release": "a", "commit": "111", "new_release": False, "new_revision": False, "running": {"release": "a", "commit": "111"}}
NEW = KEPT | {"release": "b", "commit": "", "new_release": True, "new_revision": True}
CHECK = ("celery_revision", {"application": "shop", "commit": "222"}, NEW)
QUIET = "No service is interrupted, and no command runs. --diff shows the changed files."


def notes(host, *calls, is_dry=True, broker="redis"):
    found = []
    for module, arguments, result in calls:
        call = effects.Call(arguments, result, is_dry)
        found += [(host, run_notes.EFFECT, asdict(effect)) for effect in effects.of_module(module, call)]
        if facts := effects.application_facts(module, call):
            found.append((host, run_notes.APPLICATION, facts))
    return [*found, (host, run_notes.END, broker)]


def text_of(found, is_dry=True, missed=(), changed=()):
    return outcome_text.text(outcome.of_notes(found, is_dry, missed, changed))


def lines(*calls, is_dry=True, **options):
    text = text_of(notes("app", *calls, is_dry=is_dry, **options), is_dry, changed=["app"])
    return [" ".join(line.split()) for line in text.splitlines()[3:] if line]


def test_plan_groups_equal_hosts_and_states_what_it_cannot_predict():
    units = {"beat": ("restarted", ["a new release", "DB_PASSWORD"]), "old": ("removed", ["the inventory no longer has it"])}
    result = NEW | {"differences": {"secrets": {"DB_PASSWORD": "changed"}, "queues": {"reports": "added"}}}
    result |= {"done": {unit: done for unit, (done, _) in units.items()}, "because": {unit: why for unit, (_, why) in units.items()}}
    calls = ("celery_build", {}, {"built": True, "path": "/releases/b"}), CHECK, ("celery_revision", SHOP, result)
    batches = [(host, run_notes.BATCH, batch) for batch in (["app3"], ["app1", "app2", "data"]) for host in batch]
    found = [note for host in ("app2", "app1", "app3") for note in notes(host, *calls)] + notes("data") + batches

    assert text_of(found).splitlines() == [
        "Plan of the deploy. This dry run has changed nothing.",
        "",
        "app1, app2, app3:",
        "  shop runs commit 111 (release a), and would run commit 222 (release b).",
        "  build            the release b",
        "  change           the secret DB_PASSWORD of shop",
        "  add              the queue reports of shop",
        "  restart          beat (a new release, DB_PASSWORD)",
        "  stop and remove  old (the inventory no longer has it)",
        "",
        "data:",
        "  No changes.",
        "",
        "Order of the switch: app3; then app1, app2.",
        "",
        "A dry run cannot know:",
        f"  {outcome.UNBUILT.format('shop')}",
        f"  {outcome.UNTRIED.format('shop')}",
    ]


def test_plan_without_changes_is_one_line():
    found = [note for host in ("app1", "app2") for note in notes(host, ("celery_revision", SHOP, KEPT | {"done": {}, "because": {}}))]

    assert text_of(found) == "Plan of the deploy: no changes. shop runs commit 111 (release a)."
    assert QUIET in text_of(found, changed=["app2"])


def test_plan_without_the_switch_keeps_the_running_release():
    assert lines(CHECK)[0] == "shop runs commit 111 (release a)."


def test_summary_shows_the_commit_busy_workers_and_health():
    result = NEW | {"done": {"a": "started"}, "because": {"a": ["it is new"]}, "services": {"a": "active", "b": "finishing"}}
    health = ("app", run_notes.HEALTH, {"summary": "NOT HEALTHY: 1 problem.", "problems": ["The disk is full."]})

    assert text_of([*notes("app", CHECK, ("celery_revision", SHOP, result), is_dry=False), health], is_dry=False).splitlines()[3:] == [
        "  shop now runs commit 222 (release b), in place of commit 111 (release a).",
        "  started  a (it is new)",
        "  b was still finishing tasks with its old code.",
        "",
        "Health: NOT HEALTHY: 1 problem.",
        "  The disk is full.",
    ]


@pytest.fixture
def kept_notes(tmp_path, monkeypatch):
    monkeypatch.setattr(constants, "DEFAULT_LOCAL_TMP", str(tmp_path))
    monkeypatch.setattr(run_notes, "_files", [])
    run_notes.begin()
    with run_notes._files[0]:
        yield


@pytest.mark.parametrize("lacking", [{"packages": ["nginx"]}, {"certificate": True}, {"monitors": True}])
def test_plan_reports_uncertainty_if_tasks_were_skipped(kept_notes, lacking):
    outcome.note_new_host("app", lacking)

    plan = text_of([*run_notes.take(), *notes("app")])

    assert ("No " in plan, "A dry run cannot know:" in plan) == (False, True)


def test_plan_for_a_new_host_lists_its_release_commands_and_services(kept_notes):
    application = {"name": "shop", "release": "b", "commit": "222"}
    outcome.note_new_host("app", {"application": application, "commands": ["migrate"], "units": {"worker": "started", "nginx": "enabled"}})

    assert text_of([*run_notes.take(), *notes("app")]).splitlines()[3:9] == [
        "  shop would run commit 222 (release b).",
        "  add    the application shop",
        "  build  the release b",
        "  run    migrate",
        "  start  worker (it is new)",
        "",
    ]


def test_host_that_has_failed_gets_no_plan():
    plan = outcome.of_notes(notes("app1") + notes("app2"), True, ["app2"])

    assert list(plan.hosts) == ["app1"]
    assert "incomplete, because these hosts failed or were unreachable: app2." in outcome_text.text(plan)
    assert outcome.of_notes(notes("app1")[:-1], True, []) is None


def restart_of_redis(role, **arguments):
    live = {"changed": False, "role": role, "restart": ["tcp-backlog: can't set immutable config"]}
    return [("redis_live", REDIS, live), ("redis_restart", REDIS | arguments, {"changed": True})]


@pytest.mark.parametrize(
    ("calls", "broker", "impact"),
    [
        (restart_of_redis("master"), "redis", "with a pause of tasks until it is back"),
        (restart_of_redis("master"), "rabbitmq", "without a pause of tasks, but with a pause of its results"),
        (restart_of_redis("master", sentinels=["a"]), "redis", "after a failover, with a pause of tasks for some seconds"),
        (restart_of_redis("slave", sentinels=["a"]), "redis", "as a replica, without a pause of tasks"),
    ],
)
def test_redis_restart_is_planned_with_its_reason_and_impact(calls, broker, impact):
    assert lines(*calls, broker=broker) == [f"restart redis-server.service (tcp-backlog), {impact}"]


@pytest.mark.parametrize(("handed_over", "impact"), [(True, "failover"), (False, "outage")])
def test_summary_reports_a_failover_only_if_it_has_happened(handed_over, impact):
    call = effects.Call(REDIS | {"sentinels": ["a"]}, {"changed": True, "handed_over": handed_over}, is_dry=False)

    assert [effect.impact for effect in effects.of_module("redis_restart", call)] == [impact]


@pytest.mark.parametrize(
    ("calls", "expected"),
    [
        ([("systemd_units", {}, {"done": {"a": "restarted"}, "guessed": ["a"]})], ["may restart a"]),
        ([("redis_live", REDIS, {"changed": True, "role": ""})], ["may restart redis-server.service (its settings could not be compared)"]),
        (
            [("redis_live", REDIS, {"changed": True, "role": "master", "settings": ["maxmemory", "user shop"]})],
            ["change the settings of redis-server.service (maxmemory), without a restart", QUIET],
        ),
        (
            [
                ("_redis_repair", REDIS | {"fault": "it is stopped"}, {"changed": True, "done": ""}),
                ("redis_live", REDIS | {"fault": "it is stopped"}, {"changed": True, "role": "", "done": "started"}),
            ],
            ["start redis-server.service (it is stopped)"],
        ),
        (
            [("redis_prepare", REDIS, {"configured": True, "users": {"old": "removed"}})],
            ["remove the user old of redis-server.service", QUIET],
        ),
        (
            [("redis_prepare", REDIS, {"configured": True, "emptied": [3]})],
            ["change the owner of database 3 of redis-server.service, with the loss of its cached values", QUIET],
        ),
        (
            [("rabbitmq_restart", RABBITMQ | {"cluster": [*"abc"]}, {"done": "restarted", "because": ["a.conf"]})],
            ["restart rabbitmq-server.service (a.conf), one node at a time, without a pause of tasks"],
        ),
        (
            [("rabbitmq_restart", RABBITMQ | {"fault": "it is frozen", "cluster": [*"ab"]}, {"done": "restarted", "because": []})],
            ["may restart rabbitmq-server.service (it is frozen), with a pause of tasks until it is back"],
        ),
        (
            [("rabbitmq_definitions", {}, {"changes": ["add queue shop/mail", "add exchange shop/mail", "change user shop: password"]})],
            ["add the queue shop/mail of RabbitMQ", "change the user shop of RabbitMQ (password), without a restart", QUIET],
        ),
        (
            [("celery_revision", {"state": "absent"}, {"removed": ["old"], "done": {"a": "removed"}})],
            ["remove the application old", "stop and remove a"],
        ),
        (
            [("rabbitmq_definitions", {}, {"changes": [f"add queue shop/celery_delayed_{level}" for level in range(28)]})],
            ["add the queue shop/celery_delayed_* of RabbitMQ", QUIET],
        ),
        ([("_build_commands", {"application": "shop"}, {"commands": 2})], ["run 2 build commands of shop"]),
        ([("systemd_units", {}, {"done": {"a\x1b[2J\nb": "started"}})], ["start a [2J b"]),
        ([("systemd_units", {}, {"done": {"a": "reloaded"}, "because": {"a": [*"12345678"]}})], ["reload a (1, 2, 3, 4, 5, 6 and 2 more)"]),
    ],
)
def test_plan_reflects_the_certainty_of_the_modules_result(calls, expected):
    assert lines(*calls) == expected


@pytest.mark.parametrize(
    ("is_dry", "check_mode", "changed_when", "counts"),
    [(True, True, [], True), (False, False, [], True), (False, True, [], False), (True, True, [False], False)],
)
def test_task_that_only_compares_is_not_in_the_plan(monkeypatch, is_dry, check_mode, changed_when, counts):
    monkeypatch.setattr(run_notes, "are_kept", lambda: True)
    monkeypatch.setattr(recording, "is_dry", lambda: is_dry)

    assert recording.counts(SimpleNamespace(check_mode=check_mode, changed_when=changed_when)) == counts


def test_command_that_is_listed_twice_is_shown_twice():
    twice = [effects.Effect("run", "migrate"), effects.Effect("restart", "a")] * 2

    assert [effect.action for effect in effects.without_repeats(twice)] == ["run", "restart", "run"]


def test_modules_that_get_pending_files_accept_them():
    accepting = {path.stem for path in REPOSITORY.glob("plugins/modules/*.py") if re.search(r"pending_files\.OPTION", path.read_text())}

    assert accepting == set(recording.READERS)
    assert [name for name in effects.OF_MODULES if not (REPOSITORY / f"plugins/modules/{name}.py").exists()] == []


def test_no_other_option_has_the_name_of_the_pending_files():
    """Every module that uses systemd would interpret such an option as the pending files."""
    sources = [*REPOSITORY.glob("plugins/modules/*.py"), *REPOSITORY.glob("plugins/module_utils/**/*.py")]

    assert [path.name for path in sources if f'"{pending_files.NAME}"' in path.read_text()] == ["pending_files.py"]


@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")
def test_forked_workers_share_run_notes_without_a_file_on_disk(tmp_path, kept_notes):
    hosts, values = ["a", "ab", 'a", "pending'], [str(number) * 20_000 for number in range(10)]
    workers = [multiprocessing.get_context("fork").Process(target=run_notes.add, args=(host, run_notes.PENDING, *values)) for host in hosts]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    run_notes.add("a", run_notes.END, True)

    assert [run_notes.read(host, run_notes.PENDING) == values for host in hosts] == [True] * 3
    assert os.listdir(tmp_path) == []
    assert (run_notes.take(), run_notes.take()) == ([("a", run_notes.END, True)], [])
    # Simulate the next playbook of the same command.
    run_notes.add("b", run_notes.END, True)
    assert run_notes.take() == [("b", run_notes.END, True)]


@pytest.mark.parametrize(
    ("written", "is_encrypted", "shown"),
    [
        ("[migrate, 'login {{ password }}']", False, ["migrate", "login {{ password }}"]),
        ("[migrate, !vault '$ANSIBLE_VAULT;1.1;AES256']", False, ["migrate", "command 2 of commands"]),
        ("'{{ others }}'", False, ["command 1 of commands", "command 2 of commands"]),
        ("[migrate, login Password91]", True, ["command 1 of commands", "command 2 of commands"]),
    ],
)
def test_command_is_shown_only_as_written_in_an_unencrypted_file(tmp_path, written, is_encrypted, shown):
    secrets, content = [("default", VaultSecret(b"password"))], f"commands: {written}".encode()
    (file := tmp_path / "all.yml").write_bytes(VaultLib(secrets).encrypt(content) if is_encrypted else content)
    loader = DataLoader()
    loader.set_vault_secrets(secrets)

    assert shown_commands.of_variable("commands", loader.load_from_file(str(file), trusted_as_template=True)["commands"], 2) == shown


def test_already_rendered_command_is_hidden_to_protect_secrets(tmp_path):
    (file := tmp_path / "play.yml").write_text("['login {{ password }}']")
    loader = DataLoader()
    fact = Templar(loader, {"password": "Password91"}).template(loader.load_from_file(str(file), trusted_as_template=True))

    assert shown_commands.of_variable("commands", fact, 1) == ["command 1 of commands"]


@pytest.mark.parametrize(
    ("name", "wanted", "printed", "is_same"),
    [
        ("notify-keyspace-events", "KEA", "AKE", True),
        ("notify-keyspace-events", "Ex", "AKE", False),
        ("client-output-buffer-limit", "replica 1mb 1kb 60", "normal 0 0 0 slave 1048576 1024 60 pubsub 1 1 60", True),
        ("client-output-buffer-limit", "pubsub 1 1 6", "normal 0 0 0 slave 1 1 6 pubsub 1 1 60", False),
        ("lazyfree-lazy-eviction", "YES", "yes", True),
        ("loglevel", "NOTICE", "notice", True),
        ("maxmemory", "1mb", "1000000", False),
    ],
)
def test_equivalent_spelling_of_a_redis_setting_is_not_a_change(name, wanted, printed, is_same):
    assert spelling.is_same(name, wanted, printed) == is_same


def test_service_of_a_new_timer_is_not_planned_to_start():
    paths = {f"/etc/systemd/system/{unit}": "created" for unit in ("checks.service", "checks.timer", "guard.service")}
    entries = [{"path": path, "secret": False} for path in paths]

    assert [effect.subject for effect in effects.of_files(entries, paths, True)] == ["checks.timer", "guard.service"]
