"""A single Redis is restarted, rolled back and repaired under systemd without losing a key."""

from __future__ import annotations

import json

import pytest

from support.nodes import REDIS_IMPLEMENTATION

testinfra_hosts = ["ansible://redis"]

SERVICE = f"{REDIS_IMPLEMENTATION}-server"
CONFIG, DATA = f"/etc/{REDIS_IMPLEMENTATION}/celery-platform.conf", f"/var/lib/{REDIS_IMPLEMENTATION}"
PLAYBOOK = "molecule/combined/redis.yml"


@pytest.fixture(autouse=True)
def _keys_survive(node):
    node.redis_admin().set("test:survivor", "yes")
    yield
    assert node.redis_admin().getdel("test:survivor") == "yes"


def test_immutable_setting_restarts_redis_and_keeps_other_users(node):
    node.redis_admin().execute_command("ACL SETUSER team on >team-password +ping")
    node.converge("-e", json.dumps({"redis_settings": {"tcp-backlog": 100}}), playbook=PLAYBOOK)
    assert node.redis_admin().config_get("tcp-backlog") == {"tcp-backlog": "100"}
    assert node.redis("team", "team-password").ping()
    node.redis_admin().acl_deluser("team")
    node.converge(playbook=PLAYBOOK)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"timeout": "soon"}, "would not start with the new configuration"),
        ({"unixsocket": "/missing/socket"}, "is running with the previous configuration"),
    ],
    ids=["invalid", "fails at the start"],
)
@pytest.mark.promise("A Redis setting would prevent")
def test_bad_setting_leaves_a_configuration_that_starts(node, settings, message):
    before = node.host.file(CONFIG).content
    run = node.run_playbook("-e", json.dumps({"redis_settings": settings}), playbook=PLAYBOOK, callback="progress")
    assert run.returncode != 0
    assert message in run.stderr
    assert node.host.file(CONFIG).content == before
    assert node.redis_admin().ping()
    node.host.check_output("systemctl restart %s", SERVICE)


def test_redis_starts_after_a_power_loss(node):
    node.host.check_output("systemctl stop %s", SERVICE)
    node.host.check_output(f"head -c 512 /dev/zero >> $(ls -t {DATA}/appendonlydir/*.incr.aof | head -1)")
    node.host.check_output("systemctl start %s", SERVICE)
    assert "Cut 512 damaged bytes" in node.host.check_output("journalctl --unit %s --lines 50", SERVICE)
    node.host.check_output(f"rm {DATA}/celery-platform-damaged/*.aof")


def test_disk_guard_runs_and_services_wait_for_their_mounts(node):
    assert node.show(f"{SERVICE}-disk-guard", "ActiveState", "NRestarts") == {"ActiveState": "active", "NRestarts": "0"}
    for unit in (SERVICE, f"{SERVICE}@cache"):
        assert DATA in node.show(unit, "RequiresMountsFor")["RequiresMountsFor"].split()
