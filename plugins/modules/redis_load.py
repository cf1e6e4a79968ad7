#!/usr/bin/python
"""Ansible module `redis_load`: restore a backup into a running Redis."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_load
short_description: Restore a backup into a running Redis (internal)
description:
  - A temporary private server loads the file, and the missing data is copied to the running server, which keeps its settings, passwords and
    replicas. The file may come from an older Redis version.
  - Nothing in the running server is replaced. A task is skipped if the server holds its ID, or has a final result for it that is newer than
    the backup. Workers should be stopped.
  - An interrupted restore resumes on the next run. After a complete restore, the same backup adds no tasks unless O(again) is set.
  - In check mode, the module reads the file and returns what it would do, including a refusal.
options:
  path: {description: "The file, as C(redis-cli --rdb) writes it, in a directory that only root can enter.", type: path, required: true}
  backup: {description: A name or checksum that identifies the backup in later runs., type: str, required: true}
  merge: {description: Whether to accept a server that already holds tasks or dead letters., type: bool, default: false}
  again: {description: Whether to add tasks that an earlier restore of this backup has added before., type: bool, default: false}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
created: {description: "When the backup was taken, in seconds since the epoch; 0 if the file does not say.", returned: success, type: int}
saved: {description: "The backup's queued, scheduled, unacknowledged, dead_letters and results, by application.", returned: success,
  type: dict}
live: {description: The same numbers for the running server before the restore., returned: success, type: dict}
added: {description: "The numbers that were added, by kind; C(other) counts the remaining keys.", returned: success, type: dict}
omitted: {description: "Tasks and dead letters that were left out, as present, finished or restored_before.", returned: success, type: dict}
keys: {description: The sum of RV(added)., returned: success, type: int}
refusal: {description: "In check mode, why a real run would fail; otherwise empty.", returned: success, type: str}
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
from contextlib import contextmanager
from typing import Any

from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis.client import SERVER, Client, RedisError, connect, locked
from ..module_utils.redis.contents import counts, stores
from ..module_utils.redis.merge import HISTORY, LOADING, Merge

#: The field `ctime` in the header of an RDB file: a 32-bit integer, or ten digits once it is too large for that.
CREATED = re.compile(rb"\xfa\x05ctime(?:\xc2(.{4})|\x0a(\d{10}))", re.DOTALL)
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
def reader(path: str, user: str, databases: int) -> Iterator[Client]:
    """Let a server read a file, and return a connection to it.

    Raises:
        OSError: if it does not, with the end of what it said.
    """
    password = secrets.token_hex(32)
    with tempfile.TemporaryDirectory(dir=os.path.dirname(path)) as folder, socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
        free.close()
        os.link(path, f"{folder}/dump.rdb")
        for name in (folder, f"{folder}/dump.rdb"):
            shutil.chown(name, user, user)
        settings = f'bind 127.0.0.1\nport {port}\nrequirepass {password}\ndir .\ndbfilename dump.rdb\nsave ""\nappendonly no\n'
        settings += f"databases {databases}\n"
        # By standard input, since others can read arguments. setpriv: the server must not outlive a module that is killed.
        command = ["setpriv", "--pdeathsig", "KILL", f"{user}-server", "-"]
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


def created(path: str) -> int:
    """Return when an RDB file was written, in seconds since the epoch, or 0 if its header does not say."""
    with open(path, "rb") as file:
        found = CREATED.search(file.read(256))
    if not found:
        return 0
    return int.from_bytes(found[1], "little") if found[1] else int(found[2])


def refusal(target: Client) -> str:
    """Return why a server cannot be restored into without merging, or an empty string."""
    end = time.monotonic() + PATIENCE
    while found := stores(target):
        if time.monotonic() > end:
            return (
                f"Redis already contains tasks or dead letters, for example in the key {found[0].key.decode(errors='replace')[:80]!r}. "
                "To keep them and add the backup, run the command again with --merge (redis_restore_merge: true)."
            )
        time.sleep(0.5)
    return ""


def work(server: dict[str, Any], path: str, backup: str, check: bool = False, merge: bool = False, again: bool = False) -> dict[str, Any]:
    """Restore a file into a server, and return the module's result.

    Raises:
        OSError: if the file cannot be read, or a server does not answer.
        RedisError: if the server holds tasks and `merge` is not set, or it refuses a write.
    """
    target = connect(server, 60, TIMEOUT)
    databases = int(target.pairs("CONFIG", "GET", "databases")["databases"])
    target.raw = True
    earlier = target("HGET", HISTORY, backup)
    refused = "" if merge or earlier else refusal(target)
    if refused and not check:
        raise RedisError(refused)
    with reader(path, server["user"], databases) as source:
        taken = created(path)
        result = {"created": taken, "saved": counts(source), "live": counts(target), "refusal": refused}
        # A task that has run without storing a result cannot be told from a task that was lost.
        difference = Merge(source, target, taken, requeue=again or earlier in (None, LOADING))
        if not check and (difference.added or earlier == LOADING):
            target("SELECT", 0)
            if again or not earlier:
                target("HSET", HISTORY, backup, LOADING)
            difference.apply()
            target("SELECT", 0)
            target("HSET", HISTORY, backup, int(time.time()))
    return result | {"added": dict(difference.added), "omitted": dict(difference.skipped), "keys": difference.added.total()}


def main() -> None:
    """Run the module."""
    arguments = {
        "server": SERVER,
        "path": {"type": "path", "required": True},
        "backup": {"type": "str", "required": True},
        "merge": {"type": "bool", "default": False},
        "again": {"type": "bool", "default": False},
    }
    module = UnloggedModule(arguments, supports_check_mode=True)
    try:
        with locked(os.path.dirname(module.params["path"])):
            result = work(**module.params, check=module.check_mode)
    except (OSError, RedisError) as error:
        module.fail_json(msg=f"Cannot restore the backup into Redis: {error}")
    module.exit_json(changed=result["keys"] > 0, **result)


if __name__ == "__main__":
    main()
