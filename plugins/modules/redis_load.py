#!/usr/bin/python
"""Ansible module `redis_load`: bring what a Redis held into one that is empty, while that runs."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_load
short_description: Restore a backup into a running Redis that contains no tasks
description:
  - A temporary private server loads the file, and its keys are copied to the running server, which keeps its settings, passwords and
    replicas. The file may come from an older Redis version.
  - The module fails if Redis contains tasks. An interrupted restore resumes on the next run. A restored backup is remembered for a day, so
    that a playbook that was interrupted later can resume.
  - Tasks that are published during the restore are kept, and merged with the backup.
  - In check mode, the module only verifies that Redis contains no tasks.
options:
  server: {description: "The server: address, port, service, user, passwords, tls (ca, certificate, key).", type: dict, required: true}
  path: {description: "The file, as C(redis-cli --rdb) writes it. It is removed.", type: path, required: true}
  backup: {description: A name that identifies the backup in later runs., type: str, required: true}
author: Celery Platform
"""

RETURN = r"""
keys:
  description: The number of restored keys, or 0 if the backup was already restored.
  returned: always
  type: int
"""

import os
import re
import secrets
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.redis_client import SERVER, Client, RedisError, connect, locked

#: Key that is empty while data are brought, and then holds the backup's name: by it, an interrupted run is told from a Redis in use.
MARK = b"celery-platform:loading"
#: Seconds in which an interrupted playbook can go on once its data were brought.
KEPT = 24 * 3600
#: What a site that has no task has as well: who listens to queues, who is beat, and results, which do no harm.
#: (kombu/transport/redis.py, celery/backends/base.py, the runtime package's redis_transport.py and beat.py)
WITHOUT_TASKS = re.compile(MARK + rb"|_kombu\.binding|redbeat|wake-up:|\.pidbox|celeryev|celery-task(set)?-meta-")
#: Seconds in which workers take what beat has just sent.
PATIENCE = 5
#: Seconds that one reply may take, which may hold a queue of many tasks.
TIMEOUT = 60


def answers(server: dict[str, Any]) -> Client | None:
    """Return a connection whose replies are bytes; None if the server has not loaded its data a second later."""
    try:
        client = connect(server, 1, TIMEOUT)
    except OSError:
        return None
    client.raw = True
    return client


@contextmanager
def reader(path: str, user: str) -> Iterator[Client]:
    """Let a server read a file, which becomes its own, and return a connection to it.

    Raises:
        OSError: if it does not, with the end of what it said.
    """
    password = secrets.token_hex(32)
    with tempfile.TemporaryDirectory(dir=os.path.dirname(path)) as folder, socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
        free.close()
        shutil.move(path, f"{folder}/dump.rdb")
        for name in (folder, f"{folder}/dump.rdb"):
            shutil.chown(name, user, user)
        settings = f'bind 127.0.0.1\nport {port}\nrequirepass {password}\ndir .\ndbfilename dump.rdb\nsave ""\nappendonly no\n'
        # By standard input, since others can read arguments.
        command = [f"{user}-server", "-"]
        with (
            open(f"{folder}/log", "w+b") as log,
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, user=user, group=user, cwd=folder) as server,  # noqa: S603
        ):
            if server.stdin:
                server.stdin.write(settings.encode())
                server.stdin.close()
            try:
                login = {"address": "127.0.0.1", "port": port, "user": user, "passwords": [password], "tls": {}}
                while not (client := answers(login)):
                    if server.poll() is not None:
                        log.seek(0)
                        said = log.read().decode(errors="replace").strip().splitlines()[-3:]
                        raise OSError("\n".join(["the backup file cannot be read", *said]))
                yield client
            finally:
                server.terminate()


def databases(client: Client) -> list[int]:
    """Return the numbers of the databases that hold keys."""
    return [int(number) for number in re.findall(rb"(?m)^db(\d+):", client("INFO", "keyspace"))]


def keys(client: Client) -> Iterator[bytes]:
    """Yield the keys of the chosen database; one may come twice."""
    cursor = b"0"
    while True:
        cursor, found = client("SCAN", cursor, "COUNT", 1000)
        yield from found
        if cursor == b"0":
            return


def used(client: Client, backup: bytes) -> bytes | None:
    """Return a key that is of a task; None if there is none, or if a run that loaded this backup was interrupted here."""
    client("SELECT", 0)
    if client("GET", MARK) in (b"", backup):
        return None
    for database in databases(client):
        client("SELECT", database)
        if key := next((key for key in keys(client) if not WITHOUT_TASKS.search(key)), None):
            return key
    return None


def join(source: Client, target: Client, key: bytes) -> None:
    """Add what is saved of a key to what there is by now, which wins; what is there already is not added again."""
    kind = source("TYPE", key)
    if kind == "list":
        # Workers take from the end: what was saved is older.
        there = set(target("LRANGE", key, 0, -1))
        if missing := [item for item in source("LRANGE", key, 0, -1) if item not in there]:
            target("RPUSH", key, *missing)
    elif kind == "set":
        target("SADD", key, *source("SMEMBERS", key))
    elif kind == "zset":
        pairs = source("ZRANGE", key, 0, -1, "WITHSCORES")
        target("ZADD", key, "NX", *(word for member, score in zip(pairs[::2], pairs[1::2], strict=True) for word in (score, member)))
    elif kind == "hash":
        pairs = source("HGETALL", key)
        for field, value in zip(pairs[::2], pairs[1::2], strict=True):
            target("HSETNX", key, field, value)


def load(source: Client, target: Client) -> int:
    """Bring all keys of a server to another; return their number.

    Raises:
        RedisError: if one cannot be written.
    """
    count = 0
    for database in databases(source):
        source("SELECT", database)
        target("SELECT", database)
        for key in keys(source):
            left, content = source("PTTL", key), source("DUMP", key)
            if content is None:
                continue
            try:
                target("RESTORE", key, max(left, 0), content)
            except RedisError as error:
                if not str(error).startswith("BUSYKEY"):
                    raise
                join(source, target, key)
            count += 1
    return count


def work(server: dict[str, Any], path: str, backup: str, check: bool = False) -> int:
    """Bring the data of a file into a server; return the number of keys, 0 if they had been brought before.

    Raises:
        OSError: if the file cannot be read, or a server does not answer.
        RedisError: if the server holds tasks, or refuses a key.
    """
    target = connect(server, 60, TIMEOUT)
    target.raw = True
    end = time.monotonic() + PATIENCE
    while key := used(target, backup.encode()):
        if time.monotonic() > end:
            raise RedisError(f"Redis already contains tasks, for example in the key {key.decode(errors='replace')[:80]!r}")
        time.sleep(0.5)
    target("SELECT", 0)
    if check or target("GET", MARK) == backup.encode():
        return 0
    with reader(path, server["user"]) as source:
        target("SET", MARK, "")
        count = load(source, target)
        target("SELECT", 0)
        target("SET", MARK, backup, "EX", KEPT)
    return count


def main() -> None:
    """Run the module."""
    arguments = {"server": SERVER, "path": {"type": "path", "required": True}, "backup": {"type": "str", "required": True}}
    module = AnsibleModule(arguments, supports_check_mode=True)
    server, path, backup = (module.params[name] for name in arguments)
    try:
        with nullcontext() if module.check_mode else locked(os.path.dirname(path)):
            count = work(server, path, backup, module.check_mode)
    except (OSError, RedisError) as error:
        module.fail_json(msg=f"Cannot restore the backup into Redis: {error}")
    module.exit_json(changed=count > 0, keys=count)


if __name__ == "__main__":
    main()
