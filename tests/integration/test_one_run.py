"""While one run changes a site, another one stops before it begins; a run that was killed is in nobody's way."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from helpers import REPOSITORY
from helpers.targets import only_in_test_all
from helpers.waiting import wait_for

PLAY = """
- hosts: localhost
  connection: local
  gather_facts: false
  tasks:
    - command: sh -c "touch %s; sleep %s"
"""


@pytest.fixture
def site(tmp_path: Path) -> Path:
    (tmp_path / "site").mkdir()
    (tmp_path / "site/hosts.yml").write_text("all: {hosts: {localhost: }}\n")
    return tmp_path


def start(site: Path, name: str, seconds: int, *options: str) -> subprocess.Popen[str]:
    """Begin to run a playbook that takes some time."""
    (site / f"{name}.yml").write_text(PLAY % (site / name, seconds))
    command = [Path(sys.executable).with_name("ansible-playbook"), "-i", site / "site", site / f"{name}.yml", *options]
    variables = {"ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"), "ANSIBLE_PYTHON_INTERPRETER": sys.executable, "COLUMNS": "500"}
    return subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def test_one_run_at_a_time_changes_a_site(site: Path) -> None:
    with start(site, "long", 20) as long:
        wait_for("the first run", (site / "long").exists)
        second = start(site, "second", 0)
        told = " ".join(second.communicate()[0].split())
        assert second.returncode == 1
        assert f"Another run is changing this environment: process {long.pid} of user root, running since " in told
        assert not (site / "second").exists()
        assert start(site, "checks", 0, "--check").wait() == 0
        # Its task goes on.
        long.kill()
        assert start(site, "third", 0).wait() == 0
        assert (site / "third").exists()


def run(folder, *arguments, **variables):
    """Run ansible-playbook in a folder without an ansible.cfg."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
    command = [Path(sys.executable).with_name("ansible-playbook"), *arguments]
    done = subprocess.run(command, cwd=folder, env=kept | variables, capture_output=True, text=True)
    return done.returncode, " ".join((done.stdout + done.stderr).split())


@pytest.mark.parametrize(
    ("source", "playbook"),
    [
        ("site/hosts.yml", "playbooks/operations/drain.yml"),
        pytest.param("site", "site.yml", marks=only_in_test_all),
        pytest.param("site", "playbooks/redis.yml", marks=only_in_test_all),
    ],
)
def test_lock_applies_from_any_folder_and_to_the_hosts_file(site, source, playbook):
    lock = os.open(site / "site", os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        code, output = run(site, "-i", source, REPOSITORY / playbook)
    finally:
        os.close(lock)

    assert code == 1
    assert "Another run is changing this environment" in output


def test_one_command_runs_several_playbooks_and_sources(site):
    (site / "play.yml").write_text("- {hosts: all, gather_facts: false, tasks: [debug: {msg: done}]}")

    code, output = run(site, "-i", "site", "-i", "site/hosts.yml", "play.yml", "play.yml", ANSIBLE_CONFIG=str(REPOSITORY / "ansible.cfg"))

    assert code == 0
    assert output.count("msg: done") == 2


def test_run_without_the_lock_is_refused(site):
    (site / "play.yml").write_text("- {hosts: all, gather_facts: false, tasks: [check_settings: {roles: []}]}")

    # The marker of a run that started this one does not count.
    variables = {"ANSIBLE_ACTION_PLUGINS": str(REPOSITORY / "plugins/action"), "CELERY_PLATFORM_LOCKED_BY": str(os.getpid())}
    code, output = run(site, "-i", "site", "play.yml", **variables)

    assert code == 2
    assert "This run holds no lock on its inventory" in output
