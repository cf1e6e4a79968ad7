"""What a Redis holds, saved and brought into another one, with real servers."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import redis

from helpers.sites import free_port, wait_for
from modules import redis_dump, redis_load

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="starts servers as another user")


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[list[dict[str, Any]]]:
    """Start two servers, and return how to log in to them."""
    with ExitStack() as stack:
        found = []
        for number in range(2):
            port, folder = free_port(), tmp_path / str(number)
            folder.mkdir()
            options = ["--port", str(port), "--requirepass", "secret", "--save", "", "--repl-diskless-sync-delay", "0"]
            server = stack.enter_context(subprocess.Popen(["redis-server", *options], cwd=folder, stdout=subprocess.DEVNULL))
            stack.callback(server.terminate)
            found.append({"address": "127.0.0.1", "port": port, "service": "", "user": "redis", "passwords": ["secret"], "tls": {}})
            wait_for("the server", lambda port=port: answers(port), seconds=10)
        yield found


def client_of(port: int, database: int = 0) -> Any:
    return redis.Redis(port=port, password="secret", db=database)


def answers(port: int) -> bool:
    try:
        return bool(client_of(port).ping())
    except redis.ConnectionError:
        return False


def saved(server: dict[str, Any], path: Path) -> str:
    """Return the path of a file with the data of a server, as root's own."""
    client = redis_dump.connect(server)
    data = subprocess.run(redis_dump.command(server, client), env=os.environ | {"REDISCLI_AUTH": "secret"}, capture_output=True, check=True)
    path.write_bytes(data.stdout)
    return str(path)


def test_all_kinds_of_keys_are_brought_with_their_times_to_live(servers: list[dict[str, Any]], tmp_path: Path) -> None:
    old, new = (client_of(server["port"]) for server in servers)
    binary = bytes(range(256))
    old.lpush("q", "first", "second", binary)
    old.hset("h", mapping={"a": binary})
    old.zadd("z", {"a": 1.5})
    old.set("s", binary, px=100_000)
    client_of(servers[0]["port"], 1).set("other", "1")
    new.sadd("orders:_kombu.binding.q", "x")
    new.set("orders:celery-task-meta-1", "result")
    path = saved(servers[0], tmp_path / "dump.rdb")

    assert redis_load.work(servers[1], path, "one") == 5
    assert new.lrange("q", 0, -1) == [binary, b"second", b"first"]
    assert (new.hgetall("h"), new.zrange("z", 0, -1, withscores=True), new.get("s")) == ({b"a": binary}, [(b"a", 1.5)], binary)
    assert 0 < new.pttl("s") <= 100_000
    assert client_of(servers[1]["port"], 1).get("other") == b"1"
    assert sorted(os.listdir(tmp_path)) == ["0", "1"]


def test_a_redis_with_tasks_is_refused_unless_a_run_was_interrupted_there(
    servers: list[dict[str, Any]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(redis_load, "PATIENCE", 0)
    old, new = (client_of(server["port"]) for server in servers)
    old.rpush("q", "c", "b", "a")
    old.hset("h", mapping={"a": "old", "b": "old"})
    old.zadd("z", {"a": 1, "b": 1})
    # What was sent since comes first in the list, since workers take from its end.
    new.rpush("q", "new", "c")
    new.hset("h", "a", "new")
    new.zadd("z", {"a": 2})
    path = saved(servers[0], tmp_path / "dump.rdb")
    with pytest.raises(redis_load.RedisError, match=r"Redis already contains tasks, for example in the key '[hqz]'"):
        redis_load.work(servers[1], path, "one")
    assert Path(path).exists()

    new.set(redis_load.MARK, "")
    redis_load.work(servers[1], path, "one")
    assert new.lrange("q", 0, -1) == [b"new", b"c", b"b", b"a"]
    assert new.hgetall("h") == {b"a": b"new", b"b": b"old"}
    assert new.zrange("z", 0, -1, withscores=True) == [(b"b", 1), (b"a", 2)]

    # Once it is loaded, a run that was interrupted later goes on, and no other.
    new.delete("q")
    assert redis_load.work(servers[1], path, "one") == 0
    assert not new.exists("q")
    with pytest.raises(redis_load.RedisError, match="Redis already contains tasks"):
        redis_load.work(servers[1], path, "two")
    new.delete("h", "z")
    assert redis_load.work(servers[1], path, "two", check=True) == 0


def test_a_file_that_is_none_of_redis_is_told(servers: list[dict[str, Any]], tmp_path: Path) -> None:
    (tmp_path / "dump.rdb").write_text("nothing of Redis")
    with pytest.raises(OSError, match="the backup file cannot be read"):
        redis_load.work(servers[1], str(tmp_path / "dump.rdb"), "one")


@pytest.mark.skipif(not shutil.which("age"), reason="needs age")
def test_a_dump_is_encrypted_and_a_disk_that_is_too_small_refused(
    servers: list[dict[str, Any]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    client_of(servers[0]["port"]).set("s", "legible" * 100)
    key = tmp_path / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    client, dest = redis_dump.connect(servers[0]), tmp_path / "dump.age"
    size = redis_dump.dump(servers[0], client, str(dest), [key.with_suffix(".pub").read_text().strip()])
    assert (dest.stat().st_size, dest.stat().st_mode & 0o777, b"legible" in dest.read_bytes()) == (size, 0o644, False)
    opened = subprocess.run(["age", "--decrypt", "--identity", key, dest], capture_output=True, check=True)
    assert opened.stdout.startswith(b"REDIS")

    dest.unlink()
    with pytest.raises(OSError, match="recipient"):
        redis_dump.dump(servers[0], client, str(dest), ["nobody"])
    monkeypatch.setattr(redis_dump.shutil, "disk_usage", lambda _: SimpleNamespace(free=1000))
    with pytest.raises(OSError, match="has 0 MB free"):
        redis_dump.dump(servers[0], client, str(dest), ["nobody"])
    assert not list(tmp_path.glob("dump*"))


def test_a_replica_in_touch_is_saved_rather_than_its_master() -> None:
    roles = [["slave", "a", 1, "connect", 0], ["master", 0, []], ["slave", "a", 1, "connected", 0]]
    assert [redis_dump.rank(role) for role in roles] == [2, 1, 0]
