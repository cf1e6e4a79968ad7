"""The backup and restore playbooks over a local connection, with a real Redis and age, and with a private copy of /etc."""

import json
import os
import pty
import re
import subprocess
import sys
import termios
import zipfile
from pathlib import Path

import pytest
import redis
from ansible_collections.celery_platform.stack.plugins.module_utils.redis import contents
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.client import connect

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
        self.record = folder / "etc/celery/celery-platform-redis-backup.prom"
        for name in ("etc/celery", "etc/tmp", "inventory"):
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
            "__site_backup_part": str(folder / "dump.age"),
        }

    def start(self, playbook, *options, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, **variables):
        mount = 'mount -t overlay overlay -o "lowerdir=/etc,upperdir=$0/etc,workdir=$0/work" /etc && exec "$@"'
        command = ["unshare", "--mount", "sh", "-c", mount, self.folder, Path(sys.executable).with_name("ansible-playbook")]
        command += ["-i", self.folder / "inventory", f"playbooks/operations/{playbook}.yml", *options]
        command += ["-e", json.dumps(self.variables | variables)]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
        environment |= {"ANSIBLE_STDOUT_CALLBACK": "progress", "ANSIBLE_LOG_PATH": str(self.folder / "log"), "TERM": "dumb"}
        # Use a short path in the private /etc, because Ansible's socket fails on Python 3.15.1 if TMPDIR has 76 to 79 characters.
        environment["TMPDIR"] = "/etc/tmp"
        # The two hosts share their files, so they must not write them at the same time.
        environment["ANSIBLE_FORKS"] = "1"
        session = ["setsid", "--ctty", "--wait"] if stdin != subprocess.DEVNULL else []
        return subprocess.Popen([*session, *command], cwd=REPOSITORY, env=environment, stdin=stdin, stdout=stdout, stderr=stdout, text=True)

    def run(self, playbook, *options, fails=False, **variables):
        with self.start(playbook, *options, **variables) as process:
            output = "".join(process.communicate())
        print(output)
        assert bool(process.returncode) == fails
        assert not [*self.folder.glob("data-*"), *self.folder.glob("etc/tmp/celery-platform-restore.*")]
        return " ".join(output.split())

    def send(self, task):
        self.redis.lpush("shop:default", json.dumps({"body": "", "headers": {"id": task}, "properties": {}}))


@pytest.fixture
def site(tmp_path):
    with Servers(tmp_path) as servers:
        site = Site(tmp_path, servers.redis(requirepass="secret"))
        site.send("saved")
        assert "shop 1 0 0 0 0" in site.run("backup")
        site.redis.delete("shop:default")
        yield site


@pytest.mark.slow
def test_unreachable_hosts_do_not_prevent_the_restore(site):
    # An extra variable would also apply to the tasks that a lost host delegates to the controller.
    local = {"ansible_connection": site.variables.pop("ansible_connection")}
    lost = {"ansible_host": "127.0.0.1", "ansible_port": free_port()}
    hosts = {"redis": {"hosts": {"lost-data": lost, "data": local}}, "celery_worker": {"hosts": {"lost-app": lost, "app": local}}}
    (site.folder / "inventory/hosts.yml").write_text(json.dumps({"all": {"children": hosts}}))

    output = site.run("restore")

    assert "Restored 1 tasks to review" in output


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
        site.redis.delete("shop:default")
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
    assert "Restored 1 tasks to review" in shown
    assert PASSPHRASE not in shown + (site.folder / "log").read_text()


def test_saved_tasks_are_counted_by_queue(tmp_path):
    with Servers(tmp_path) as servers:
        port = servers.redis()
        server, message = redis.Redis(port=port), {"body": "", "headers": {"id": "a", "task": "job"}, "properties": {}}
        for key in ("shop:mail", "shop:mail\x06\x163", "blog:mail"):
            server.lpush(key, json.dumps(message))
        server.hset("shop:scheduled-tasks:later", "tag", json.dumps(message))
        server.hset("shop:unacked", "tag", json.dumps([message, "", "running"]))
        client = connect({"address": "127.0.0.1", "port": port, "user": "redis", "passwords": [""], "tls": {}})
        client.raw = True

        assert contents.queue_counts(client) == {"shop": {"mail": 2, "later": 1, "running": 1}, "blog": {"mail": 1}}


@pytest.mark.slow
def test_backup_on_a_disposable_controller_is_not_recorded(site):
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
    assert (site.folder / "uploaded").read_bytes() == max(site.backups.glob("backup-*")).read_bytes()
    assert site.record.read_text() != before


@pytest.mark.slow
def test_lost_data_stops_backups_until_it_is_restored(site):
    (backup,) = site.backups.glob("backup-*")
    site.redis.flushall()
    assert "Redis has lost its data" in site.run("backup", fails=True, redis_backup_keep=1)
    assert list(site.backups.glob("backup-*")) == [backup]

    output = site.run("restore", "--check")
    assert "would add 1 tasks to review" in output
    assert "Tasks that were sent later" in output
    assert site.redis.dbsize() == 0
    assert "Redis has lost its data" in site.run("restore", restore_dead_letters=True)

    assert "Restored 1 tasks to review" in site.run("restore")
    assert not site.redis.exists("shop:default")
    assert "shop 0 0 0 0 1 0" in site.run("backup")


@pytest.mark.slow
def test_damaged_file_wrong_key_and_full_redis_are_reported(site):
    (backup,) = site.backups.glob("backup-*")
    (half := site.folder / "half.age").write_bytes(backup.read_bytes()[:-1])
    assert "incomplete or damaged" in site.run("restore", fails=True, redis_restore_file=str(half))
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", site.folder / "other"], check=True)
    assert "no identity matched" in site.run("restore", fails=True, redis_backup_identity=str(site.folder / "other"))
    assert "No Redis master is reachable" in site.run("restore", fails=True, redis_port=free_port())
    site.redis.config_set("maxmemory", 1)
    assert "redis_maxmemory" in site.run("restore", fails=True)
    assert site.redis.keys("shop:*") == []


@pytest.mark.slow
def test_backup_of_0_3_0_is_restored_by_default_and_never_pruned(site):
    (backup,) = site.backups.glob("backup-*")
    old = backup.with_name(re.sub(r"backup-(.*Z)-\w+", r"redis-\1.rdb", backup.name))
    with zipfile.ZipFile(backup) as archive:
        old.write_bytes(archive.read("redis.rdb.age"))
    backup.unlink()
    site.record.write_text(re.sub(r', "deployment": "\w+"', "", site.record.read_text()))
    (unknown := site.backups / "redis-2099-01-01T000000Z.rdb.age").touch()

    assert "Restored 1 tasks to review" in site.run("restore")
    site.run("backup", redis_backup_keep=1)
    assert old.exists()
    assert unknown.exists()


@pytest.mark.slow
def test_deploy_reports_a_loss_until_it_is_accepted(site):
    deploy = ("../stages/identity", "playbooks/stages/data.yml")
    assert "lost" not in site.run(*deploy)
    site.redis.flushdb()

    with site.start(*deploy) as process:
        errors = process.communicate()[1]
    assert (process.returncode, errors.count("Redis has lost its data")) == (10, 1)
    assert errors.splitlines()[-1].endswith(" restore")
    assert "Redis has lost its data" in site.run(*deploy, "--check")
    assert "Redis has lost its data" in site.run("status", "--limit=app", fails=True, celery_app_name="shop")
    assert "lost" not in site.run(*deploy, site_accept_data_loss=True)
    assert "Saved the backup" in site.run("backup")


@pytest.mark.slow
def test_deploy_reports_data_loss_on_a_broker_outside_the_limit(site):
    deploy = ("../stages/identity", "playbooks/stages/data.yml", "--limit=app")
    server = {"address": "127.0.0.1", "port": site.variables["redis_port"], "passwords": ["secret"], "tls": {}}
    (site.folder / "etc/celery-platform-checks.json").write_text(json.dumps({"expected": {"servers": {"redis": server}}}))
    assert "lost" not in site.run(*deploy)

    site.redis.flushall()

    assert "Redis has lost its data" in site.run(*deploy, fails=True)


@pytest.mark.slow
def test_tasks_of_redis_are_not_restored_for_an_application_on_rabbitmq(site):
    variables = site.folder / "inventory/group_vars/all.yml"
    variables.parent.mkdir(exist_ok=True)
    variables.write_text("celery_app_name: shop\ncelery_broker: rabbitmq\n")

    assert "shop now uses RabbitMQ" in site.run("restore", fails=True)
    assert not site.redis.keys("shop:*")
    variables.write_text("celery_app_name: shop\n")
    assert "Restored 1 tasks to review" in site.run("restore")


@pytest.mark.slow
def test_deploy_expects_backups_without_redis(tmp_path):
    site = Site(tmp_path, port=0)
    (tmp_path / "inventory/hosts.yml").write_text(json.dumps({"all": {"children": {"rabbitmq": {"hosts": {"data": None}}}}}))

    site.run("../stages/identity", "playbooks/record.yml", "--skip-tags=none")

    assert "celery_redis_backup_max_age_seconds 93600" in site.record.read_text()
