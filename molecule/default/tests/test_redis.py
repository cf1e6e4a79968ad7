"""Redis refuses unknown clients, and each user has only the permissions that it needs."""

from __future__ import annotations

import json
import re
import socket

import pytest
import redis

from support.nodes import REDIS_IMPLEMENTATION, Node, wait_for

testinfra_hosts = ["ansible://redis"]

SERVICE = f"{REDIS_IMPLEMENTATION}-server"


def answer(node: Node, *lines: str) -> list[str]:
    """Send lines to Redis from another host, and return its raw responses."""
    with socket.create_connection((node.address, 6379), timeout=5) as connection:
        connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
        replies = connection.makefile()
        return [replies.readline().rstrip() for _ in lines]


def test_configured_implementation_is_installed(node: Node) -> None:
    assert node.redis_admin().info("server").get("server_name", "redis") == REDIS_IMPLEMENTATION


def test_unauthenticated_clients_are_refused(node: Node) -> None:
    assert answer(node, "PING")[0].startswith("-NOAUTH")
    assert answer(node, "GET orders:key")[0].startswith("-NOAUTH")
    for login in ("AUTH wrong", "AUTH default wrong", "AUTH orders wrong", "AUTH nobody wrong"):
        refused, still_refused = answer(node, login, "PING")
        assert refused.startswith("-WRONGPASS"), login
        assert still_refused.startswith("-NOAUTH"), login


def test_password_that_differs_from_the_running_redis_is_refused(node: Node) -> None:
    """The run could not log in to Redis to set the new password."""
    run = node.run_playbook("-e", json.dumps({"redis_requirepass": "q" * 24}), playbook="molecule/combined/redis.yml")
    assert run.returncode != 0
    assert re.search(r"To change it without downtime, use `\S*celery-stack .*rotate`", run.stdout)
    assert node.redis_admin().ping()


def test_redis_listens_only_on_the_configured_addresses(node: Node) -> None:
    listening = node.host.check_output("ss -Hltn sport = :6379")
    assert sorted(line.split()[3] for line in listening.splitlines()) == sorted(["127.0.0.1:6379", f"{node.address}:6379"])

    node.host.check_output("ip address add 192.0.2.53/32 dev lo")
    try:
        connect = "timeout 3 bash -c '</dev/tcp/%s/6379'"
        assert node.host.run(connect % "192.0.2.53").rc != 0
        assert node.host.run(connect % node.address).rc == 0
    finally:
        node.host.check_output("ip address del 192.0.2.53/32 dev lo")


@pytest.mark.parametrize(
    "command",
    [
        "CONFIG GET maxmemory",
        "CONFIG SET maxmemory 1",
        "FLUSHALL",
        "FLUSHDB",
        "KEYS *",
        "DEBUG JMAP",
        "ACL LIST",
        "MONITOR",
        "SAVE",
        "SHUTDOWN NOSAVE",
        "REPLICAOF NO ONE",
        "SCRIPT FLUSH",
        "EVAL return(1) 0",
        "CLIENT LIST",
        "GET other:key",
        "SET other:key 1",
        "LPUSH other:queue 1",
        "PUBLISH other:channel 1",
        "PSUBSCRIBE *",
    ],
)
@pytest.mark.promise("The application is compromised")
def test_application_user_is_denied_other_commands(node: Node, command: str) -> None:
    application = node.redis("orders", node.secrets["vault_celery_app_redis_password"])
    # DEBUG is disabled for all users, and Redis reports that before it checks the user's permissions.
    with pytest.raises(redis.ResponseError, match=r"(?i)no permissions|DEBUG command not allowed"):
        application.execute_command(*command.split())


def test_the_application_may_use_its_own_keys(node: Node) -> None:
    application = node.redis("orders", node.secrets["vault_celery_app_redis_password"])
    application.set("orders:test", "1", ex=60)
    assert application.get("orders:test") == "1"
    application.delete("orders:test")


@pytest.mark.promise("Redis is killed")
def test_killed_redis_keeps_acknowledged_writes(node: Node) -> None:
    admin = node.redis_admin()
    settings = admin.config_get("*")
    assert (settings["appendonly"], settings["maxmemory-policy"], settings["protected-mode"]) == ("yes", "noeviction", "yes")
    assert int(settings["maxmemory"]) > 0

    admin.set("test:kept", "yes")
    before = node.show(SERVICE, "MainPID")
    node.host.check_output(f"systemctl kill --signal=KILL {SERVICE}")

    def answers() -> bool:
        try:
            return bool(node.redis_admin().ping())
        except redis.exceptions.ConnectionError:
            return False

    wait_for("a new Redis", lambda: node.show(SERVICE, "MainPID") != before and answers())
    assert node.redis_admin().getdel("test:kept") == "yes"


@pytest.mark.slow
def test_preview_shows_the_changed_setting(node: Node) -> None:
    preview = node.run_playbook("--check", "--diff", "--tags=redis_configure", "--extra-vars=redis_maxmemory=100000001")

    assert preview.returncode == 0, preview.stdout
    assert '+maxmemory "100000001"' in preview.stdout, preview.stdout
