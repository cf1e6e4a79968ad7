"""The backup and restore playbooks over a local connection, with a real Redis and age, and with a private copy of /etc."""

import json
import os
import pty
import re
import subprocess
import sys
import termios
from pathlib import Path

import pytest
import redis

from support import REPOSITORY
from support.sentinels import Servers
from support.sites import free_port, wait_for

pytestmark = [pytest.mark.needs("mounts", "age")]

PASSPHRASE = "correct horse $battery"


class Site:
    """One Redis host and one worker host, both of which are this machine."""

    def __init__(self, folder, port):
        self.folder, self.key, self.backups = folder, folder / "key", folder / "backups"
        self.redis = redis.Redis(port=port, password="secret")
        self.drained = folder / "etc/celery/drained.prom"
        self.record = folder / "etc/celery/celery-platform-redis-backup.prom"
        for name in ("etc/celery", "tmp", "inventory"):
            (folder / name).mkdir(parents=True)
        (folder / "work").mkdir()
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key], check=True)
        hosts = {"children": {"redis": {"hosts": {"data": None}}, "celery_worker": {"hosts": {"app": None}}}}
        (folder / "inventory/hosts.yml").write_text(json.dumps({"all": hosts}))
        self.variables = {
            "ansible_connection": "local",
            "ansible_become": False,
            "ansible_python_interpreter": sys.executable,
            "redis_requirepass": "secret",
            "redis_port": port,
            "redis_tls": False,
            "redis_backup_recipients": [self.key.with_suffix(".pub").read_text().strip()],
            "redis_backup_identity": str(self.key),
            "redis_backup_directory": str(self.backups),
            "__model_overrides": {"redis.data": str(folder / "data")},
            "__lock_directory": str(folder / "lock"),
            "__redis_backup": str(folder / "dump.age"),
        }

    def start(self, playbook, *options, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, **variables):
        mount = 'mount -t overlay overlay -o "lowerdir=/etc,upperdir=$0/etc,workdir=$0/work" /etc && exec "$@"'
        command = ["unshare", "--mount", "sh", "-c", mount, self.folder, Path(sys.executable).with_name("ansible-playbook")]
        command += ["-i", self.folder / "inventory", f"playbooks/operations/{playbook}.yml", *options]
        command += ["-e", json.dumps(self.variables | variables)]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
        environment |= {"ANSIBLE_STDOUT_CALLBACK": "progress", "ANSIBLE_LOG_PATH": str(self.folder / "log"), "TERM": "dumb"}
        environment["TMPDIR"] = str(self.folder / "tmp")
        session = ["setsid", "--ctty", "--wait"] if stdin != subprocess.DEVNULL else []
        return subprocess.Popen([*session, *command], cwd=REPOSITORY, env=environment, stdin=stdin, stdout=stdout, stderr=stdout, text=True)

    def run(self, playbook, *options, fails=False, **variables):
        with self.start(playbook, *options, **variables) as process:
            output = "".join(process.communicate())
        print(output)
        assert bool(process.returncode) == fails
        assert not [*self.folder.glob("data-*"), *self.folder.glob("tmp/celery-platform-restore.*")]
        return " ".join(output.split())

    def send(self, task):
        self.redis.lpush("shop:default", json.dumps({"body": "", "headers": {"id": task}, "properties": {}}))


@pytest.fixture
def site(tmp_path):
    with Servers(tmp_path) as servers:
        site = Site(tmp_path, servers.redis(requirepass="secret"))
        site.send("saved")
        assert "shop 1 0 0 0 0" in site.run("backup")
        site.redis.flushall()
        yield site


@pytest.mark.slow
def test_empty_backup_is_reported_and_an_earlier_one_merged(site):
    (earlier,) = site.backups.glob("redis-*")
    assert f"Kept {earlier}" in site.run("backup", redis_backup_keep=1)
    assert "celery_redis_backup_last_timestamp_seconds 1" in site.record.read_text()
    output = site.run("restore")
    assert f"no tasks and no dead letters. To restore an earlier backup, add --file <path>: {earlier} (1 tasks" in output
    assert "Nothing was restored" in output
    assert "Draining" not in output

    site.send("new")
    site.variables["redis_restore_file"] = str(earlier)
    assert "--merge" in site.run("restore", fails=True)
    assert "would add 1 queued" in site.run("restore", "--check", redis_restore_merge=True)
    assert site.redis.llen("shop:default") == 1

    site.drained.write_text("# since today, by operator\n")
    assert "app stays drained" in site.run("restore", redis_restore_merge=True)
    assert site.redis.llen("shop:default") == 2
    assert site.drained.exists()


@pytest.mark.slow
def test_failed_restore_undrains_the_workers(site):
    site.redis.config_set("maxmemory", 1)
    output = site.run("restore", fails=True)
    assert "Draining" in output
    assert "OOM" in output
    assert not site.drained.exists()

    site.drained.write_text("# for a restore, since an interrupted run\n")
    assert "No Redis master is reachable" in site.run("restore", fails=True, redis_port=free_port())
    assert not site.drained.exists()


@pytest.mark.slow
def test_unreachable_hosts_do_not_prevent_the_restore(site):
    hosts = {"redis": {"hosts": {"lost-data": None, "data": None}}, "celery_worker": {"hosts": {"lost-app": None, "app": None}}}
    (site.folder / "inventory/hosts.yml").write_text(json.dumps({"all": {"children": hosts}}))
    connection = "{{ 'ssh' if inventory_hostname is match('lost') else 'local' }}"

    output = site.run("restore", fails=True, ansible_connection=connection, ansible_host="127.0.0.1", ansible_port=free_port())

    assert "Restored 1 queued" in output
    assert " undrain lost-app`" in output
    assert not site.drained.exists()


@pytest.mark.slow
def test_backup_without_a_reachable_redis_fails(site):
    assert "--limit excludes" in site.run("backup", "--limit=app", fails=True)
    assert "Cannot reach Redis" in site.run("backup", fails=True, redis_port=free_port())


@pytest.mark.parametrize("kind", ["ssh", "age"])
@pytest.mark.slow
def test_passphrase_is_asked_for_once_and_only_in_a_terminal(site, kind):
    if kind == "ssh":
        subprocess.run(["ssh-keygen", "-q", "-p", "-P", "", "-N", PASSPHRASE, "-f", site.key], check=True)
    else:
        plain = site.folder / "plain"
        subprocess.run(["age-keygen", "-o", plain], check=True)
        site.send("saved")
        site.run("backup", redis_backup_recipients=subprocess.check_output(["age-keygen", "-y", plain], text=True).split())
        site.redis.flushall()
        terminal, child = pty.openpty()
        os.write(terminal, f"{PASSPHRASE}\n".encode() * 2)
        subprocess.run(["age", "--passphrase", "-o", site.key, plain], stdin=child, start_new_session=True, check=True, timeout=120)
    assert "there is no terminal to ask for it" in site.run("restore", fails=True)

    terminal, child = pty.openpty()
    with site.start("restore", stdin=child, stdout=child) as process:
        wait_for("the prompt", lambda: not termios.tcgetattr(child)[3] & termios.ECHO, seconds=120, every=0.5)
        os.write(terminal, f"{PASSPHRASE}\r".encode())
        assert process.wait(timeout=300) == 0
    shown = os.read(terminal, 65536).decode()
    print(shown)

    assert shown.count("Enter passphrase") == 1
    assert "Restored 1 queued" in shown
    assert PASSPHRASE not in shown + (site.folder / "log").read_text()
    assert not site.drained.exists()


def test_backup_that_vanishes_with_its_job_is_not_recorded(site):
    before = site.record.read_text()

    assert "do not count this backup" in site.run("backup", site_disposable_controller=True)
    assert site.record.read_text() == before
    assert (site.backups / ".gitignore").exists()


@pytest.mark.slow
def test_backup_of_a_job_is_recorded_after_its_upload(site):
    before = site.record.read_text()
    site.variables["site_disposable_controller"] = True
    (site.folder / "inventory/replica.yml").write_text(json.dumps({"redis": {"hosts": {"second": None}}}))

    site.run("backup", fails=True, redis_backup_upload_command=["false"])
    assert site.record.read_text() == before

    site.run("backup", "--limit=data", redis_backup_upload_command=["sh", "-c", 'cp "$BACKUP_FILE" ../uploaded'])
    assert (site.folder / "uploaded").read_bytes() == max(site.backups.glob("redis-*")).read_bytes()
    assert site.record.read_text() != before


@pytest.mark.slow
def test_backup_of_0_3_0_is_restored_by_default_and_never_pruned(site):
    (backup,) = site.backups.glob("redis-*")
    old = backup.rename(backup.with_name(re.sub(r"Z-\w+", "Z", backup.name)))
    site.record.write_text(re.sub(r', "deployment": "\w+"', "", site.record.read_text()))
    (unknown := site.backups / "redis-2099-01-01T000000Z.rdb.age").touch()

    assert "Restored 1 queued" in site.run("restore")
    site.run("backup", redis_backup_keep=1)
    assert old.exists()
    assert unknown.exists()


@pytest.mark.slow
def test_missing_tasks_cause_no_warning_with_rabbitmq(site):
    site.variables |= {"celery_app_name": "shop", "celery_broker": "rabbitmq", "redis_backup_keep": 1}
    site.redis.set("shop:celery-task-meta-1", "{}")
    output = site.run("backup")
    site.redis.flushall()
    output += site.run("restore")
    assert "tasks" not in output.replace(str(site.folder), "")
    assert site.redis.exists("shop:celery-task-meta-1")
