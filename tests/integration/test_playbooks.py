"""Playbooks resolve their imports from any directory, validate settings before a lab starts, and remove a lab without its secrets."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.callback.progress import NAME_WIDTH

from support import REPOSITORY
from support.targets import only_in_test_all

OPERATIONS = sorted(path for path in REPOSITORY.glob("playbooks/operations/*.yml") if path.name != "move_broker.yml")
PLAYBOOKS = [path for path in REPOSITORY.glob("playbooks/**/*.yml") if not path.is_relative_to(REPOSITORY / "playbooks/files")]
ANSIBLE_PLAYBOOK = Path(sys.executable).with_name("ansible-playbook")


def run(command: list[str | Path], folder: Path, **environment: str) -> subprocess.CompletedProcess[str]:
    variables = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
    return subprocess.run(command, cwd=folder, env=variables | environment, text=True, capture_output=True)


def cloned(environment: str, folder: Path) -> Path:
    """Return an inventory as it is in a fresh clone, in a folder of its own."""
    ignored = shutil.ignore_patterns("vault.yml", "lab.yml", "pki")
    return Path(shutil.copytree(REPOSITORY / "inventories" / environment, folder / environment, ignore=ignored))


@pytest.fixture
def inventory(tmp_path: Path) -> Path:
    """The quickstart's inventory."""
    return cloned("quickstart", tmp_path)


@only_in_test_all
@pytest.mark.parametrize("playbooks", [[REPOSITORY / "site.yml"], OPERATIONS], ids=["site", "operations"])
def test_playbooks_pass_the_syntax_check_from_another_folder(tmp_path: Path, playbooks: list[Path]) -> None:
    checked = run([ANSIBLE_PLAYBOOK, "-i", REPOSITORY / "inventories/quickstart", *playbooks, "--syntax-check"], tmp_path)
    assert checked.returncode == 0, checked.stderr
    assert checked.stdout.count("playbook: ") == len(playbooks)


def test_pauses_are_copied_after_the_brokers_start_and_before_the_switch(tmp_path: Path) -> None:
    listed = run([ANSIBLE_PLAYBOOK, "-i", REPOSITORY / "inventories/quickstart", REPOSITORY / "site.yml", "--list-tasks"], tmp_path)
    steps = ["Configure Redis", "Configure RabbitMQ", "Copy the pauses to the new broker", "Start the new revision, host by host"]

    assert sorted(steps, key=listed.stdout.index) == steps


def with_titles(names: list[str]) -> list[str]:
    """Replace the name of the play in stages/on_call.yml, which is a template, with the titles that the operations give it."""
    titles = [title for path in OPERATIONS for title in re.findall(r"__operation_title: (.+)", path.read_text())]
    assert titles
    return [name for name in names if "__operation_title" not in name] + titles


def test_names_of_plays_fit_their_column() -> None:
    names = [play["name"] for path in PLAYBOOKS for play in yaml.safe_load(path.read_text()) if "hosts" in play]
    assert len(names) > 20
    assert [name for name in with_titles(names) if len(name) > NAME_WIDTH] == []


def steps_in(steps: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """Yield plays or tasks, including nested tasks."""
    for step in steps:
        yield step
        for part in ("tasks", "block", "rescue", "always"):
            yield from steps_in(step.get(part) or [])


def test_play_and_task_names_begin_with_an_allowed_verb() -> None:
    style = re.search(r"- Task names begin with (.*?)\.\n", (REPOSITORY / "CONTRIBUTING.md").read_text(), re.DOTALL)
    assert style
    verbs = set(re.findall(r"\b[A-Z][a-z]+\b", style[1]))
    files = [
        REPOSITORY / "site.yml",
        *PLAYBOOKS,
        *REPOSITORY.glob("roles/*/tasks/**/*.yml"),
        *REPOSITORY.glob("roles/*/handlers/*.yml"),
    ]
    found = [step.get("name", "") for file in files for step in steps_in(yaml.safe_load(file.read_text()))]
    assert len(found) > 400
    assert [name for name in with_titles(found) if name.partition(" ")[0] not in verbs] == []


def test_looped_includes_run_for_all_hosts_at_once() -> None:
    """Ansible runs an include separately for each host if the loop's items can differ between hosts."""
    # The lab's role runs only on the controller.
    files = [*PLAYBOOKS, *{*REPOSITORY.glob("roles/*/tasks/**/*.yml")} - {*REPOSITORY.glob("roles/lab/tasks/*.yml")}]
    includes = [
        step
        for file in files
        for step in steps_in(yaml.safe_load(file.read_text()))
        # RabbitMQ nodes loop over their own host name on purpose, so that they run one at a time.
        if step.get("loop") not in (None, ["{{ inventory_hostname }}"])
        and any(name.startswith("ansible.builtin.include_") for name in step)
    ]
    assert includes
    assert [step["name"] for step in includes if isinstance(step["loop"], str) or "{{" in str(step["loop"])] == []


#: A play in which the second host runs after the connection to the first host is lost.
IN_TURNS = """
- hosts: all
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_role: {name: common, tasks_from: turn.yml}
    - ansible.builtin.raw: echo changed
      vars: {ansible_connection: "{{ 'ssh' if inventory_hostname == 'one' else 'local' }}", ansible_host: 127.0.0.1, ansible_port: 1}
"""
MAINTAIN = REPOSITORY / "playbooks/operations/maintain.yml"


def test_serial_run_stops_after_a_host_becomes_unreachable(tmp_path: Path) -> None:
    plays = [play for path in PLAYBOOKS for play in yaml.safe_load(path.read_text()) if "serial" in play and path != MAINTAIN]
    turn = {"name": "celery_platform.stack.common", "tasks_from": "turn.yml"}
    assert len(plays) >= 4
    assert all(play.get("max_fail_percentage") == 0 or play["tasks"][0]["ansible.builtin.import_role"] == turn for play in plays)

    (tmp_path / "play.yml").write_text(IN_TURNS)
    done = run([ANSIBLE_PLAYBOOK, "-i", "one,two,", "play.yml"], tmp_path, ANSIBLE_CONFIG=str(REPOSITORY / "ansible.cfg"))
    assert "one became unreachable during its update, so the remaining hosts were not updated." in done.stdout
    assert "changed: [two]" not in done.stdout


def test_maintain_reaches_the_backup_after_a_host_is_lost_in_its_sentinel_restart(tmp_path: Path) -> None:
    (play,) = [play for play in yaml.safe_load(MAINTAIN.read_text()) if "serial" in play]
    restart = play["tasks"][-1]
    del restart["celery_platform.stack._load_certificates"], play["vars_files"]
    restart |= yaml.safe_load(IN_TURNS)[0]["tasks"][-1]
    play |= {"hosts": "pki", "become": False, "tasks": [restart]}
    backup = {"hosts": "two", "gather_facts": False, "tasks": [{"debug": {"msg": "backup"}}]}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play, backup]))
    (tmp_path / "hosts.yml").write_text("pki: {hosts: {one: , two: }, vars: {__maintain_load: {sentinel: pending}}}")

    done = run([ANSIBLE_PLAYBOOK, "-i", "hosts.yml", "play.yml"], tmp_path, ANSIBLE_CONFIG=str(REPOSITORY / "ansible.cfg"))

    assert "changed: [two]" not in done.stdout
    assert "ok: [two]" in done.stdout


def test_operation_that_needs_all_hosts_refuses_a_partial_limit(tmp_path: Path) -> None:
    tasks = [
        {"import_tasks": str(REPOSITORY / "playbooks/operations/tasks/every_host.yml"), "vars": {"every_host_lacks": "the new secrets"}}
    ]
    play = {"hosts": "all", "connection": "local", "gather_facts": False, "tasks": tasks}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    (tmp_path / "hosts.ini").write_text("outsider\n[celery_platform]\none\ntwo\n")
    command: list[str | Path] = [ANSIBLE_PLAYBOOK, "-i", "hosts.ini", "play.yml"]

    assert run(command, tmp_path).returncode == 0
    assert "two did not receive the new secrets." in run([*command, "--limit=one"], tmp_path).stdout


def judged(inventory: Path, folder: Path, *lines: str) -> str:
    """Return the output of starting the inventory's lab with these extra settings."""
    main = inventory / "group_vars/all/main.yml"
    main.write_text("\n".join([main.read_text(), *lines, ""]))
    told = run([ANSIBLE_PLAYBOOK, "-i", inventory, REPOSITORY / "playbooks/lab.yml"], folder)
    assert told.returncode == 2, told.stdout + told.stderr
    assert "Start or stop the lab hosts" not in told.stdout
    assert not (inventory / "lab.yml").exists()
    return told.stdout


@pytest.mark.needs("root")
def test_lab_explains_a_machine_without_namespaces(tmp_path):
    (tmp_path / "unshare").write_text("#!/bin/sh\necho Operation not permitted >&2; exit 1")
    (tmp_path / "unshare").chmod(0o755)
    (tmp_path / "hosts.yml").write_text("lab: {hosts: {one: {lab_host_number: 11}}}")
    command = [Path(sys.executable).with_name("ansible"), "localhost", "-i", tmp_path / "hosts.yml", "-m", "include_role", "-a", "name=lab"]

    run = subprocess.run(command, cwd=REPOSITORY, env=os.environ | {"PATH": f"{tmp_path}:/usr/bin:/bin"}, text=True, capture_output=True)

    assert run.returncode == 2
    assert "cannot run the lab's containers: Operation not permitted" in run.stdout
    assert "celery-stack init --host" in run.stdout


@only_in_test_all
@pytest.mark.needs("root")
def test_invalid_settings_are_reported_before_a_lab_host_starts(inventory: Path, tmp_path: Path) -> None:
    """The run starts in another directory, so this also checks that Ansible finds the collection's plugins there."""
    passwords = "redis_requirepass: short\ncelery_app_redis_password: '{{ vault_nothing }}'"
    told = judged(inventory, tmp_path, "redis_bindd: [127.0.0.1]", passwords)
    for problem in ("redis_bindd is not a Celery Platform variable", "redis_requirepass has only 5 characters", "vault_nothing is not set"):
        assert problem in told


@only_in_test_all
def test_missing_application_is_reported_before_a_lab_host_starts(tmp_path: Path) -> None:
    """This uses the six-host lab, whose settings pass although no host has an address yet."""
    told = judged(cloned("lab", tmp_path), REPOSITORY, "celery_app_source: examples/none")
    assert "examples/none" in told
    assert "1 setting is invalid" in told, told


@only_in_test_all
def test_a_lab_is_removed_without_the_password_of_its_vault(inventory: Path) -> None:
    (inventory / "lab.yml").write_text("# Written by `make deploy` for hosts that run on this machine; not kept in git.\nlab: {}\n")
    (inventory / "group_vars/all/vault.yml").write_text("$ANSIBLE_VAULT;1.1;AES256\n6162\n")
    removed = run(["make", "destroy", f"INVENTORY={inventory}"], REPOSITORY)
    assert removed.returncode == 0, removed.stdout + removed.stderr
    assert not (inventory / "lab.yml").exists()


def test_migration_runs_every_step_of_a_deploy():
    site, migration = (
        sorted(
            Path(entry["import_playbook"]).name for entry in yaml.safe_load((REPOSITORY / name).read_text()) if "import_playbook" in entry
        )
        for name in ("playbooks/site.yml", "playbooks/operations/migrate.yml")
    )

    assert set(migration) == {*site, "hosts.yml", "cutover.yml", "producers.yml", "firewall.yml"}


def test_migration_without_a_takeover_keeps_the_retired_servers_for_the_cleanup(tmp_path):
    cutover = yaml.safe_load((REPOSITORY / "playbooks/stages/cutover.yml").read_text())
    (takeover,) = [play for play in cutover if play["name"] == "Configure the existing Sentinel"]
    del takeover["vars_files"], takeover["tasks"][0]["rescue"]
    takeover["vars"] = {"__migrate": {"deploys": True}, "__migrate_switch": {"takes_redis": False}}
    takeover["pre_tasks"] = [{"set_fact": {"__redis_sentinel_live": {"strangers": ["retired:6379"]}}}]
    takeover["post_tasks"] = [{"debug": {"var": "__redis_sentinel_live"}}]
    (tmp_path / "play.yml").write_text(yaml.safe_dump([takeover]))
    (tmp_path / "hosts.yml").write_text("redis_sentinel: {hosts: {one: {ansible_connection: local}}}")

    done = run([ANSIBLE_PLAYBOOK, "-i", "hosts.yml", "play.yml"], tmp_path, ANSIBLE_CONFIG=str(REPOSITORY / "ansible.cfg"))

    assert done.returncode == 0, done.stdout + done.stderr
    assert "retired:6379" in done.stdout


@only_in_test_all
def test_lab_playbook_prints_no_warning_for_an_inventory_without_a_lab(tmp_path):
    done = run([ANSIBLE_PLAYBOOK, "-i", cloned("staging", tmp_path), "playbooks/lab.yml"], REPOSITORY)

    assert (done.returncode, done.stderr) == (0, "")


def plays_of(playbook):
    """Return the names of a playbook's plays, with those that it imports."""
    file = REPOSITORY / "playbooks" / playbook
    names = []
    for entry in yaml.safe_load(file.read_text()):
        if "hosts" in entry:
            names.append(entry["name"])
        else:
            names += plays_of(file.parent / entry["import_playbook"])
    return names


def test_site_playbook_has_at_most_30_plays_with_distinct_names():
    names = plays_of("site.yml")

    assert len(set(names)) == len(names) <= 30


@pytest.mark.parametrize(
    "component", ["celery", "cleanup", "firewall", "flower", "monitoring", "packages", "pki", "producers", "rabbitmq", "redis", "retire"]
)
def test_component_playbook_identifies_the_hosts_and_runs_its_stage_of_the_site(component):
    names, stage, identity = plays_of(f"{component}.yml"), plays_of(f"stages/{component}.yml"), plays_of("stages/identity.yml")

    assert names[: len(identity)] == identity
    assert names[-len(stage) :] == stage
    assert set(stage) < set(plays_of("site.yml"))


def test_skipped_import_of_an_on_call_operation_lets_later_plays_run(inventory):
    skipped = {"import_playbook": str(REPOSITORY / "playbooks/operations/pause.yml"), "when": False}
    own = {"hosts": "localhost", "gather_facts": False, "tasks": [{"debug": {"msg": "the team's task"}}]}
    (playbook := inventory.parent / "team.yml").write_text(yaml.safe_dump([skipped, own]))

    done = run([ANSIBLE_PLAYBOOK, "-i", inventory, playbook], REPOSITORY)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "the team's task" in done.stdout
