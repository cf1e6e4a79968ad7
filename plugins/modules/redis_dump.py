#!/usr/bin/python
"""Ansible module `redis_dump`: save what a Redis holds, encrypted, while it runs."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_dump
short_description: Back up Redis to an encrypted file, or rank this host as a backup source (internal)
description:
  - Takes a consistent snapshot with C(redis-cli --rdb), and encrypts it with C(age) before it is written to disk.
options:
  dest: {description: "The file to write, which is world-readable. If unset, no backup is made.", type: path}
  recipients: {description: "The public keys that can decrypt the backup, in age (C(age1…)) or SSH (C(ssh-ed25519 …)) format.",
    type: list, elements: str}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
rank:
  description: 0 for a connected replica, where a backup does not slow down clients; 1 for a master; 2 otherwise.
  returned: always
  type: int
replicas:
  description: The number of replicas. A former master that has just restarted also reports itself as master, but has none.
  returned: always
  type: int
version:
  description: The server and its version, which decide the format of the file.
  returned: always
  type: str
queues: {description: The number of tasks by application and queue., returned: with O(dest), type: dict}
saved:
  description: The numbers of tasks, dead letters and results by application, counted just before the snapshot.
  returned: when I(dest) is given, except in check mode
  type: dict
bytes:
  description: Size of the file.
  returned: when I(dest) is given, except in check mode
  type: int
"""

import os
import shutil
import subprocess
from typing import Any

from ..module_utils.backups.encryption import encrypted
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis.client import SERVER, Client, RedisError, connect, locked
from ..module_utils.redis.contents import counts, queue_counts


def rank(role: list[Any]) -> int:
    """Return how well a Redis is suited to be saved, from what ROLE replies; 0 is best."""
    return 1 if role[0] == "master" else 0 if role[3] == "connected" else 2


def command(server: dict[str, Any], client: Client) -> list[str]:
    """Return the command that writes the data of a server to its standard output; the password is in REDISCLI_AUTH."""
    options = ["-h", server["address"], "-p", str(server["port"]), "--rdb", "-"]
    if client.encrypted:
        files = server["tls"]
        options += ["--tls", "--cacert", files["ca"], "--cert", files["certificate"], "--key", files["key"]]
    return [f"{server['user']}-cli", *options]


def dump(server: dict[str, Any], client: Client, dest: str, recipients: list[str]) -> int:
    """Save the data of a server to an encrypted file; return its size in bytes.

    Raises:
        OSError: if the disk is too small, or a program fails, with what it said.
    """
    needed, free = int(client.info("memory")["used_memory"]), shutil.disk_usage(os.path.dirname(dest)).free
    if free < needed:
        raise OSError(f"{os.path.dirname(dest)} has {free >> 20} MB free, but the backup may need {needed >> 20} MB")
    environment = os.environ | {"REDISCLI_AUTH": client.password}
    with encrypted(dest, recipients) as part:
        saved = subprocess.run(command(server, client), stdout=part, stderr=subprocess.PIPE, text=True, env=environment, check=False)  # noqa: S603
        if saved.returncode:
            raise OSError(saved.stderr.strip())
    return os.path.getsize(dest)


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        {"server": SERVER, "dest": {"type": "path"}, "recipients": {"type": "list", "elements": "str"}},
        required_by={"dest": ["recipients"]},
        supports_check_mode=True,
    )
    server, dest = module.params["server"], module.params["dest"]
    try:
        client = connect(server)
        role = client("ROLE")
        result: dict[str, Any] = {"rank": rank(role), "replicas": len(role[2]) if role[0] == "master" else 0}
        result["version"] = f"{server['user']} {client.info('server')['redis_version']}"
        if dest and not module.check_mode:
            with locked(os.path.dirname(dest)):
                counter = connect(server, timeout=60)
                counter.raw = True
                result["saved"], result["queues"] = counts(counter), queue_counts(counter)
                result["bytes"] = dump(server, client, dest, module.params["recipients"])
    except (OSError, RedisError) as error:
        module.fail_json(msg=f"The Redis backup failed: {error}" if dest else f"Cannot reach Redis: {error}")
    module.exit_json(changed=bool(dest), **result)


if __name__ == "__main__":
    main()
