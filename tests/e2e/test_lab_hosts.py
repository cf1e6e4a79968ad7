"""Which containers and files the lab role treats as its own, and how it starts a host."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from filter.lab import lab_containers, lab_id, stale_lab_containers
from helpers import REPOSITORY
from helpers.targets import only_in_test_all

CONFINED = "containers-default-0.62.2"


def host(inventory, status="exited", profile="", name=None):
    return {
        "Name": name or f"celery-lab-{lab_id(str(inventory))}-app",
        "Config": {"Hostname": "app", "Labels": {"celery-lab": str(inventory)}},
        "State": {"Status": status, "Running": status == "running"},
        "AppArmorProfile": profile,
    }


def test_names_match_those_of_released_labs():
    assert lab_id("abc") == "a9993e36"  # The first test vector of SHA-1.


def test_label_without_the_generated_name_is_no_proof(tmp_path):
    unlabelled = host(tmp_path) | {"Config": {"Hostname": "app", "Labels": None}}
    foreign = [host("true", name="notebook"), host(tmp_path, "created", name="copy-of-snapshot"), unlabelled]

    assert lab_containers([*foreign, host(tmp_path)], str(tmp_path)) == [host(tmp_path)]
    assert stale_lab_containers(foreign, str(tmp_path)) == []


@pytest.mark.parametrize(
    ("folder", "status", "profile", "stale"),
    [
        ("this", "exited", CONFINED, True),
        ("this", "created", "", True),
        ("deleted", "running", "", True),
        ("this", "exited", "", False),
        ("this", "exited", "unconfined", False),
        ("this", "running", CONFINED, False),
        ("other", "created", "", False),
        ("other", "exited", CONFINED, False),
    ],
)
def test_only_hosts_without_data_or_inventory_are_stale(tmp_path, folder, status, profile, stale):
    (tmp_path / "this").mkdir()
    (tmp_path / "other").mkdir()

    assert bool(stale_lab_containers([host(tmp_path / folder, status, profile)], str(tmp_path / "this"))) == stale


def test_hosts_start_with_the_options_that_a_stock_debian_needs():
    tasks = yaml.safe_load((REPOSITORY / "roles/lab/tasks/start.yml").read_text())
    (options,) = [task["containers.podman.podman_container"] for task in tasks if "containers.podman.podman_container" in task]

    assert "apparmor=unconfined" in options["security_opt"]
    assert (options["tty"], options["pids_limit"]) == (True, "-1")


@pytest.fixture
def inventory(tmp_path):
    ignored = shutil.ignore_patterns("vault.yml", "lab.yml", "pki")
    folder = shutil.copytree(REPOSITORY / "inventories/quickstart", tmp_path / "quickstart", ignore=ignored)
    yield folder
    assert play(folder, lab_state="absent").returncode == 0


def play(inventory, **variables):
    command = [Path(sys.executable).with_name("ansible-playbook"), "-i", inventory, "playbooks/lab.yml", "-e", json.dumps(variables)]
    return subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True)


@only_in_test_all
def test_foreign_lab_yml_is_neither_overwritten_nor_removed(inventory):
    (inventory / "lab.yml").write_text("lab: {vars: {ansible_user: admin}}\n")

    assert "did not create this file" in play(inventory).stdout
    assert play(inventory, lab_state="absent").returncode == 0
    assert (inventory / "lab.yml").read_text() == "lab: {vars: {ansible_user: admin}}\n"


@only_in_test_all
def test_failed_boot_is_reported_with_the_console(inventory):
    failed = play(inventory, __lab_init="echo No init $((6 * 7)) > /dev/console; exit 1")

    assert failed.returncode != 0
    assert "No init 42" in failed.stdout.partition("The host did not boot")[2]
