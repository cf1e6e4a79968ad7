#!/usr/bin/python
"""Ansible module `redis_load`: restore a backup into a running Redis."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_load
short_description: Restore a backup into a running Redis (internal)
description:
  - A temporary private server loads the file, and the missing data is copied to the running server, which keeps its settings, passwords and
    replicas. The file may come from an older Redis version.
  - Nothing in the running server is replaced. C(module_utils/formats/recovery_rules.py) decides about each task and dead letter.
  - An interrupted restore resumes on the next run. In check mode, the module reads the file and returns what it would do.
options:
  path: {description: "The file, as C(redis-cli --rdb) writes it, in a directory that only root can enter.", type: path, required: true}
  selection: {description: "The fields of C(Selection) in C(module_utils/redis/merge.py).", type: dict, default: {}}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
created: {description: "When the backup was taken, in seconds since the epoch; 0 if the file does not say.", returned: success, type: int}
saved: {description: "The backup's queued, scheduled, unacknowledged, dead_letters and results, by application.", returned: success,
  type: dict}
queues: {description: The number of the backup's tasks by application and queue., returned: success, type: dict}
added: {description: "The numbers that were added, by the decision for a task or the kind of a key.", returned: success, type: dict}
omitted: {description: "The numbers of tasks and dead letters that were left out, by reason.", returned: success, type: dict}
pauses: {description: "The queues whose pause is restored, by application.", returned: success, type: dict}
overdue: {description: The names of the RedBeat entries whose overdue run is skipped., returned: success, type: list}
left_out: {description: "The C(count) and some C(examples) of the applications' keys that are missing from an intact database.",
  returned: success, type: dict}
"""

import os
import secrets
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from ..module_utils.host.text import printable
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis.client import SERVER, Client, RedisError, connect, locked
from ..module_utils.redis.contents import counts, queue_counts
from ..module_utils.redis.merge import Merge, Selection

#: Bytes at the start of an RDB file that hold its auxiliary fields.
HEADER_SIZE = 256
#: The sizes of an integer in an RDB file, by the byte that precedes it. Any other byte is the length of a text.
INTEGER_SIZES = {0xC0: 1, 0xC1: 2, 0xC2: 4}
#: A full server uses more than its maxmemory, because the buffers of replicas do not count.
MAXMEMORY_TOLERANCE = 1.1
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


def unreadable(path: str, log: str) -> str:
    """Explain why a server with this log has not loaded a file."""
    if "Can't handle RDB format version" in log:
        valkey = header_field(path, "valkey-ver")
        writer = f"Valkey {valkey}" if valkey else f"Redis {header_field(path, 'redis-ver')}"
        return f"this server cannot read a file of {writer}. Restore it on a host with that version. Nothing was changed"
    return "\n".join(["the backup file cannot be read", *log.strip().splitlines()[-3:]])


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
                        raise OSError(unreadable(path, log.read().decode(errors="replace")))
                yield client
            finally:
                server.terminate()


def header_field(path: str, name: str) -> str:
    """Return an auxiliary field of an RDB file, or an empty string if the file has no such field."""
    with open(path, "rb") as file:
        rest = file.read(HEADER_SIZE).partition(b"\xfa%c%b" % (len(name), name.encode()))[2]
    if not rest:
        return ""
    if size := INTEGER_SIZES.get(rest[0]):
        return str(int.from_bytes(rest[1 : 1 + size], "little"))
    return rest[1 : 1 + rest[0]].decode(errors="replace")


def available_memory() -> int:
    """Return the bytes that the host can allocate without swapping."""
    with open("/proc/meminfo") as file:
        return next(int(line.split()[1]) * 1024 for line in file if line.startswith("MemAvailable:"))


def check_memory(size: int, memory: dict[str, str], is_partial: bool) -> None:
    """Raise OSError unless data of `size` bytes fits into a temporary server, and into the server whose `INFO memory` is given."""
    limit, free = int(memory["maxmemory"]), available_memory()
    if limit and size > limit * MAXMEMORY_TOLERANCE and not is_partial:
        raise OSError(f"its data needs {size >> 20} MB, but redis_maxmemory is {limit >> 20} MB. Raise it. Nothing was changed")
    needed = size + (0 if is_partial else max(0, size - int(memory["used_memory"])))
    if needed > free:
        raise OSError(
            f"a temporary copy and the restored data need {needed >> 20} MB, but the host has {free >> 20} MB available. "
            "Add memory for the restore. Nothing was changed"
        )


def work(server: dict[str, Any], path: str, selection: dict[str, Any] | None = None, check: bool = False) -> dict[str, Any]:
    """Restore a file into a server, and return the module's result.

    Raises:
        OSError: if the file cannot be read or does not fit, or a server does not answer.
        RedisError: if the server refuses a write.
    """
    selected, target = Selection(**selection or {}), connect(server, 60, TIMEOUT)
    databases = int(target.pairs("CONFIG", "GET", "databases")["databases"])
    check_memory(int(header_field(path, "used-mem") or 0), target.info("memory"), bool(selected.application or selected.only_dead_letters))
    target.raw = True
    with reader(path, server["user"], databases) as source:
        taken, saved = int(header_field(path, "ctime") or 0), counts(source)
        queues = queue_counts(source)
        difference = Merge(source, target, taken, selected)
        difference.apply(check)
    added, omitted = dict(difference.added), dict(difference.skipped)
    left_out = {"count": len(difference.left_out), "examples": [printable(key, 80) for key in sorted(difference.left_out)[:3]]}
    notices = {"pauses": difference.pauses, "overdue": [printable(name, 80) for name in difference.overdue], "left_out": left_out}
    return {"created": taken, "saved": saved, "queues": queues, "added": added, "omitted": omitted, **notices}


def main() -> None:
    """Run the module."""
    arguments = {
        "server": SERVER,
        "path": {"type": "path", "required": True},
        "selection": {"type": "dict", "default": {}},
    }
    module = UnloggedModule(arguments, supports_check_mode=True)
    try:
        with locked(os.path.dirname(module.params["path"])):
            result = work(**module.params, check=module.check_mode)
    except (OSError, RedisError) as error:
        module.fail_json(msg=f"Cannot restore the backup into Redis: {error}")
    module.exit_json(changed=bool(result["added"]), **result)


if __name__ == "__main__":
    main()
