"""How playbooks/lab.yml treats foreign files and a host that does not boot."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support import REPOSITORY


@pytest.fixture
def inventory(tmp_path):
    ignored = shutil.ignore_patterns("vault.yml", "lab.yml", "pki")
    folder = shutil.copytree(REPOSITORY / "inventories/quickstart", tmp_path / "quickstart", ignore=ignored)
    yield folder
    assert play(folder, lab_state="absent").returncode == 0


def play(inventory, **variables):
    command = [Path(sys.executable).with_name("ansible-playbook"), "-i", inventory, "playbooks/lab.yml", "-e", json.dumps(variables)]
    return subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True)


def podman(*arguments):
    return subprocess.run(["podman", *arguments], check=True, capture_output=True, text=True).stdout.strip()


def test_foreign_lab_yml_is_neither_overwritten_nor_removed(inventory):
    (inventory / "lab.yml").write_text("lab: {vars: {ansible_user: admin}}\n")

    assert "did not create this file" in play(inventory).stdout
    assert play(inventory, lab_state="absent").returncode == 0
    assert (inventory / "lab.yml").read_text() == "lab: {vars: {ansible_user: admin}}\n"


def test_failed_boot_is_reported_with_the_console(inventory):
    failed = play(inventory, __lab_init="echo No init $((6 * 7)) > /dev/console; exit 1")

    assert failed.returncode != 0
    assert "No init 42" in failed.stdout.partition("The host did not boot")[2]


def test_machine_is_prepared_only_if_a_host_is_not_running(inventory):
    def slow_steps():
        done = play(inventory)
        assert done.returncode == 0, done.stdout + done.stderr
        return [name for name in ("common : Check the settings", "Check for the image") if name in done.stdout]

    assert slow_steps() == ["common : Check the settings", "Check for the image"]
    assert slow_steps() == []

    host = podman("ps", f"--filter=label=celery-lab={inventory}", "--format={{.Names}}")
    podman("stop", "--time=0", host)

    assert slow_steps() == ["Check for the image"]
    assert podman("exec", host, "cat", "/etc/hostname") == "quickstart"
