#!/usr/bin/python
"""Ansible module `redis_seed`: what a new Redis or Sentinel must know of the others before its first start."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_seed
short_description: Write the state file of a new Redis or Sentinel (internal)
description:
  - Redis and Sentinel record the current master in this file, and update it at each failover, so it is written only if it does not exist.
    The module asks the Sentinels for the master, or the Redis hosts if no Sentinel responds.
  - If no server responds, I(first) becomes the master.
  - If the master is ambiguous, the module fails and writes nothing.
options:
  path: {description: "The file, which gets the owner of its directory.", type: path, required: true}
  content: {description: "The file's content, with {address} and {port} as placeholders for the master.", type: str, required: true}
  content_of_master: {description: The file's content on the master itself. Defaults to I(content)., type: str}
  itself: {description: "This host, as address:port of its Redis.", type: str, required: true}
  first: {description: "The master of a new site, as address:port. Leave it unset if the site may already exist.", type: str}
  nodes: {description: "All Redis hosts, as address:port.", type: list, elements: str, required: true}
  sentinels: {description: "All Sentinels, as address:port.", type: list, elements: str, default: []}
  master_name: {description: Name of the master in Sentinel., type: str, required: true}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
master:
  description: The master, as C(address:port).
  returned: when the file did not exist
  type: str
"""

import os
from collections.abc import Iterator
from typing import Any

from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis.client import SERVER, Client, RedisError, endpoint, joined, write_file


def masters_by_sentinels(sentinels: list[str], name: str, server: dict[str, Any]) -> Iterator[tuple[int, str]]:
    """Yield the epoch and address of the master as each Sentinel knows it; of two answers the higher epoch is newer."""
    for sentinel in sentinels:
        try:
            master = Client(*endpoint(sentinel), server).pairs("SENTINEL", "MASTER", name)
        except (OSError, RedisError):
            continue
        yield int(master["config-epoch"]), joined(master["ip"], master["port"])


def roles(nodes: list[str], server: dict[str, Any]) -> dict[str, str]:
    """Return what the Redis hosts that answer say they are."""
    found = {}
    for node in nodes:
        try:
            found[node] = Client(*endpoint(node), server).role()
        except (OSError, RedisError):
            continue
    return found


def find_master(arguments: dict[str, Any]) -> str:
    """Return the master as address:port.

    Raises:
        LookupError: if it is not clear who it is.
    """
    if known := list(masters_by_sentinels(arguments["sentinels"], arguments["master_name"], arguments["server"])):
        return max(known)[1]
    found = roles(arguments["nodes"], arguments["server"])
    if not found:
        if arguments["first"]:
            return str(arguments["first"])
        raise LookupError(
            "Cannot determine the master, because no Redis server responds. Start the existing servers, and run the playbook without "
            "--limit."
        )
    masters = [node for node, role in found.items() if role == "master"]
    if len(masters) == 1:
        return masters[0]
    said = ", ".join(f"{node} is {'a replica' if role == 'slave' else role}" for node, role in found.items())
    raise LookupError(
        f"Cannot determine the master, because no Sentinel responds and the Redis roles are ambiguous: {said}. Start the Sentinels, then "
        "run the playbook again."
    )


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        argument_spec={
            "server": SERVER,
            "path": {"type": "path", "required": True},
            "content": {"type": "str", "required": True},
            "content_of_master": {"type": "str"},
            "itself": {"type": "str", "required": True},
            "first": {"type": "str"},
            "nodes": {"type": "list", "elements": "str", "required": True},
            "sentinels": {"type": "list", "elements": "str", "default": []},
            "master_name": {"type": "str", "required": True},
        },
        supports_check_mode=True,
    )
    path = module.params["path"]
    if os.path.exists(path):
        module.exit_json(changed=False)
    try:
        master = find_master(module.params)
    except LookupError as unclear:
        module.fail_json(msg=str(unclear))
    if not module.check_mode:
        content = module.params["content"]
        if master == module.params["itself"] and module.params["content_of_master"] is not None:
            content = module.params["content_of_master"]
        address, port = endpoint(master)
        folder = os.stat(os.path.dirname(path))
        write_file(path, content.format(address=address, port=port), (folder.st_uid, folder.st_gid))
    module.exit_json(changed=True, master=master)


if __name__ == "__main__":
    main()
