"""Two deployments in one repository, with one inventory file each. They list each other's host and share a backup directory."""

import json
import os
import re
import shutil
import subprocess

import pytest
import yaml

from support.controller import SEND, TASKS
from support.released_site import TIMEOUT, ReleasedSite, run

pytestmark = pytest.mark.nightly

NAMES = ("production", "staging")
STATE = """
find /etc /opt /usr/local /var/lib/celery-platform /var/lib/celery-platform-lock -printf '%p %s %C@\\n' | sort
systemctl show --property=Id,MainPID,ActiveState 'celery-*.service' redis-server.service | sort
"""


class Team(ReleasedSite):
    def __init__(self, folder):
        super().__init__(folder, "HEAD", "quickstart", {"celery_worker": [f"{name}1" for name in NAMES]}, {"redis_backup_keep": 1})
        self.inventories, self.backups = self.clone / "envs", self.clone / "shared-backups"
        shutil.copytree(self.inventory / "group_vars", self.inventories / "group_vars")
        (self.inventories / "group_vars/all/backups.yml").write_text(f"redis_backup_directory: {self.backups}\n")

    def write_inventory(self, name, *hosts):
        cloud = yaml.safe_load((self.inventory / "lab.yml").read_text())["lab"]
        groups = {group: {"hosts": dict.fromkeys(hosts)} for group in (name, "redis", "celery_worker", "celery_beat")}
        (self.inventories / f"{name}.yml").write_text(yaml.safe_dump({"cloud": cloud} | groups))

    def type(self, name, *words, fails=False):
        environment = {key: value for key, value in os.environ.items() if not key.startswith(("ANSIBLE_", "MAKE", "MFLAGS"))}
        command = ["make", *words, f"INVENTORY=envs/{name}.yml"]
        done = subprocess.run(command, cwd=self.clone, env=environment, input="", text=True, capture_output=True, timeout=TIMEOUT)
        print("$", *command, "\n" + done.stdout + done.stderr, flush=True)
        assert bool(done.returncode) == fails
        return done.stdout + done.stderr

    def id(self, name):
        return self.ssh("head -1 /etc/celery-platform-deployment", f"{name}1")

    def state(self, name):
        files = [*self.backups.glob(f"*{self.id(name)}*"), self.inventories / f"group_vars/{name}/vault.yml"]
        return self.ssh(STATE, f"{name}1").splitlines(), {file.name: file.read_bytes() for file in files}


@pytest.fixture
def team(tmp_path):
    team = Team(tmp_path)
    try:
        team.set_lab("started")
        yield team
    finally:
        team.set_lab("absent")


@pytest.mark.promise("The inventory lists a host of")
def test_operations_on_staging_do_not_change_production(team):
    for name in NAMES:
        team.write_inventory(name, f"{name}1")
    for name in NAMES:
        team.type(name, "secrets")
    team.type("production", "deploy")
    team.type("production", "backup")
    (saved,) = team.backups.glob("backup-*")
    before = team.state("production")

    team.type("staging", "deploy")
    assert team.id("staging") != team.id("production")
    assert "Last backup: none" in team.type("staging", "status")
    assert "no backup of this deployment" in team.type("staging", "restore", fails=True)
    team.type("staging", "backup")
    team.type("staging", "rotate")
    team.type("staging", "drain", "HOST=staging1")
    ids = re.findall(r"(?m)^[0-9a-f-]{36}$", team.ssh(SEND, "staging1"))
    assert "Removed the old backup" in team.type("staging", "backup")
    password = yaml.safe_load((team.inventories / "group_vars/staging/vault.yml").read_text())["vault_redis_requirepass"]
    assert team.ssh("redis-cli", "staging1", f"AUTH {password}\nFLUSHALL\n").split() == ["OK", "OK"]
    assert f"--origin {team.id('production')}" in team.type("staging", "restore", f"FILE={saved}", fails=True)
    assert "Taken " in team.type("staging", "restore", f"FILE={saved}", f"ORIGIN={team.id('production')}", "ARGS=--check")
    team.type("staging", "restore")
    team.ssh("celery-exec celery-platform dead-letters replay --all --reason restored --yes", "staging1")
    team.type("staging", "undrain", "HOST=staging1")
    assert sum("pears" in team.ssh(f"timeout 60 celery-exec celery result {task}", "staging1") for task in ids) == TASKS

    team.write_inventory("staging", "staging1", "production1")
    assert "production1 belongs to the deployment" in team.type("staging", "deploy", fails=True)

    assert team.state("production") == before
    print(f"Unchanged in production: {len(before[0])} lines of files and services, and {sorted(before[1])}")
    status = json.JSONDecoder().raw_decode(team.type("production", "status", "FORMAT=json"))[0]
    assert (status["deployment"], status["backups"]) == (team.id("production"), [saved.name])
    assert team.id("production") in team.type("production", "history", "FORMAT=json")
    assert team.backups.name not in run("git", "status", "--porcelain", cwd=team.clone)
