#!/usr/bin/python
"""Ansible module `redis_forget`: let a Sentinel forget the Redis and Sentinels that a site no longer has."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_forget
short_description: Remove obsolete servers from a Sentinel's state (internal)
description:
  - Until it is reset, a Sentinel counts every Sentinel that it has ever seen towards the majority that a failover requires.
  - For a few seconds after the reset, it cannot start a failover. Run this module on one host at a time.
options:
  known: {description: "All Redis and Sentinels of the site, as address:port.", type: list, elements: str, required: true}
  master_name: {description: Name of the master in Sentinel., type: str, required: true}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
left:
  description: Servers that are no longer in the inventory but still respond, so that Sentinel would rediscover them.
  returned: always
  type: list
"""

import time

from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis.client import SERVER, Client, RedisError, connect, strangers, wait_for

#: Seconds after which a server that was just stopped counts as down (redis_sentinel_down_after is 15 at most).
DOWN_TIME = 20
#: Seconds in which a Sentinel learns of replicas (it asks the master every 10) and of other Sentinels (every 2).
LEARN_TIME = 40


def forget(sentinel: Client, master_name: str, known: list[str]) -> tuple[bool, list[str]]:
    """Reset a Sentinel that knows of servers that are gone; return whether it was, and which of the strangers still answer.

    Raises:
        TimeoutError: if it does not learn of the others again.
    """
    end = time.monotonic() + DOWN_TIME
    while (found := strangers(sentinel, master_name, known)) and not all(found.values()) and time.monotonic() < end:
        time.sleep(0.5)
    left = sorted(address for address, down in found.items() if not down)
    before = sentinel.pairs("SENTINEL", "MASTER", master_name)
    # It learns of replicas from the master alone.
    if len(left) == len(found) or before["flags"] != "master":
        return False, left
    gone = len(found) - len(left)
    wanted = sum(int(before[name]) for name in ("num-slaves", "num-other-sentinels")) - gone

    def knows_the_others() -> bool:
        state = sentinel.pairs("SENTINEL", "MASTER", master_name)
        return sum(int(state[name]) for name in ("num-slaves", "num-other-sentinels")) >= wanted

    sentinel("SENTINEL", "RESET", master_name)
    wait_for("Sentinel to rediscover the replicas and the other Sentinels", knows_the_others, LEARN_TIME)
    return True, left


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        argument_spec={
            "server": SERVER,
            "known": {"type": "list", "elements": "str", "required": True},
            "master_name": {"type": "str", "required": True},
        },
        supports_check_mode=True,
    )
    arguments = module.params
    if module.check_mode:
        module.exit_json(changed=True, left=[])
    try:
        changed, left = forget(connect(arguments["server"]), arguments["master_name"], arguments["known"])
    except (OSError, RedisError) as error:
        module.fail_json(msg=f"{arguments['server']['service']}: {error}")
    module.exit_json(changed=changed, left=left)


if __name__ == "__main__":
    main()
