"""The plan of a dry run and the summary of a deploy, from the modules' results. On a host: molecule/default/tests/test_plan.py."""

from __future__ import annotations

import multiprocessing
import os
import re
from dataclasses import asdict
from types import SimpleNamespace

import pytest
from ansible import constants
from ansible_collections.celery_platform.stack.plugins.module_utils.host import pending_files
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import effects, outcome, recording, run_notes

from support import REPOSITORY

REDIS = {"server": {"service": "redis-server.service"}}
RABBITMQ = {"service": "rabbitmq-server.service"}
SWITCH = {"release": "b-py3.13", "current": "b-py3.13", "new_release": True, "new_revision": True}
NOTHING = "Nothing starts, restarts or stops, and no command runs."


def notes(host, *calls, is_dry=True, missing=None):
    found = []
    for module, arguments, result in calls:
        call = effects.Call(arguments, result, is_dry)
        found += [(host, run_notes.EFFECT, asdict(effect)) for effect in effects.of_module(module, call)]
        if facts := effects.application_facts(module, call):
            found.append((host, run_notes.APPLICATION, facts))
    return [*found, *((host, run_notes.GAP, gap) for gap in outcome.gaps_of(missing or {})), (host, run_notes.END, True)]


def lines(*calls, is_dry=True, **options):
    text = outcome.of_notes(notes("app", *calls, is_dry=is_dry, **options), is_dry, []).text()
    return [" ".join(line.split()) for line in text.splitlines()[3:] if line]


def test_plan_groups_equal_hosts_and_says_what_it_has_not_tried():
    done = {"done": {"celery-shop-beat.service": "restarted", "celery-shop-worker@old.service": "removed"}}
    switch = ("celery_revision", {"application": "shop"}, SWITCH | done | {"differences": {"secrets": {"DB_PASSWORD": "changed"}}})

    plan = outcome.of_notes(notes("app2", switch) + notes("app1", switch) + notes("data"), True, []).text("status")

    assert plan.splitlines() == [
        "Plan of the deploy. This dry run has changed nothing.",
        "",
        "app1, app2:",
        "  switch           shop to the release b-py3.13",
        "  change           the secret DB_PASSWORD of shop",
        "  restart          celery-shop-beat.service",
        "  stop and remove  celery-shop-worker@old.service",
        "",
        "data:",
        f"  {NOTHING}",
        "",
        "Not predicted:",
        f"  {outcome.UNTRIED.format('shop')}",
    ]


def test_summary_has_the_release_its_commit_and_the_services():
    check = ("celery_revision", {"application": "shop", "commit": "0123456789ab-dirty"}, SWITCH)
    services = {"done": {"a": "started"}, "services": {"a": "active", "b": "finishing", "c": "active"}}

    assert lines(check, ("celery_revision", {"application": "shop"}, SWITCH | services), is_dry=False) == [
        "switched shop to the release b-py3.13",
        "started a",
        "shop has the release b-py3.13, from the commit 0123456789ab-dirty.",
        "Its services, when the deploy last saw them: 2 active, 1 finishing.",
    ]


@pytest.mark.parametrize("missing", [{"packages": ["nginx"]}, {"certificate": True}, {"monitors": True}, {"application": "shop"}])
def test_plan_does_not_promise_a_quiet_run_where_tasks_were_skipped(missing):
    plan = lines(missing=missing)

    assert (NOTHING in plan, "Not predicted:" in plan) == (False, True)


def test_host_that_has_failed_gets_no_plan():
    plan = outcome.of_notes(notes("app1") + notes("app2"), True, ["app2"])

    assert list(plan.hosts) == ["app1"]
    assert "incomplete, because these hosts failed or were unreachable: app2." in plan.text()
    assert outcome.of_notes(notes("app1")[:-1], True, []) is None


@pytest.mark.parametrize(
    ("calls", "expected"),
    [
        ([("systemd_units", {}, {"done": {"a": "restarted"}, "guessed": ["a"]})], ["may restart a"]),
        ([("redis_live", REDIS, {"changed": True, "role": ""})], ["may restart redis-server.service (its settings could not be compared)"]),
        (
            [("redis_live", REDIS, {"changed": True, "role": "master", "settings": ["maxmemory", "user shop"]})],
            ["change the running redis-server.service (maxmemory)", NOTHING],
        ),
        (
            [
                ("_redis_repair", REDIS | {"fault": "it is stopped"}, {"changed": True, "done": ""}),
                ("redis_live", REDIS, {"changed": True, "role": "", "done": "started"}),
            ],
            ["start redis-server.service"],
        ),
        (
            [("redis_restart", REDIS | {"sentinels": ["a:26379"]}, {"changed": True})],
            ["restart redis-server.service (after a failover, if it is the master)"],
        ),
        ([("rabbitmq_restart", RABBITMQ, {"done": "restarted", "because": ["a"]})], ["restart rabbitmq-server.service"]),
        (
            [("rabbitmq_restart", RABBITMQ | {"fault": "it is frozen"}, {"done": "restarted", "because": []})],
            ["may restart rabbitmq-server.service (it is frozen)"],
        ),
        ([("_build_commands", {"application": "shop"}, {"commands": 2})], ["run 2 build commands of shop"]),
        ([("systemd_units", {}, {"done": {"a\x1b[2J\nb": "started"}})], ["start a [2J b"]),
    ],
)
def test_plan_is_as_certain_as_the_module(calls, expected):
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
    """Every module that uses systemd would take it for them."""
    sources = [*REPOSITORY.glob("plugins/modules/*.py"), *REPOSITORY.glob("plugins/module_utils/**/*.py")]

    assert [path.name for path in sources if f'"{pending_files.NAME}"' in path.read_text()] == ["pending_files.py"]


@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")
def test_workers_share_their_notes_without_a_file_name(tmp_path, monkeypatch):
    monkeypatch.setattr(constants, "DEFAULT_LOCAL_TMP", str(tmp_path))
    run_notes.begin()
    hosts, values = ["a", "ab", 'a", "pending'], [str(number) * 20_000 for number in range(10)]
    workers = [multiprocessing.get_context("fork").Process(target=run_notes.add, args=(host, run_notes.PENDING, *values)) for host in hosts]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    run_notes.add("a", run_notes.END, True)

    assert [run_notes.read(host, run_notes.PENDING) == values for host in hosts] == [True] * 3
    assert os.listdir(tmp_path) == []
    assert (run_notes.end(), run_notes.are_kept()) == ([("a", run_notes.END, True)], False)
