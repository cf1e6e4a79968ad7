#!/usr/bin/python
"""Ansible module `redis_restart`: restart or upgrade a Redis or Sentinel such that the site keeps a master."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_restart
short_description: Restart or upgrade a Redis or Sentinel, and wait until it is ready (internal)
description:
  - A master with a replica first fails over to it. Writes are paused during the failover, so none are lost. If no Sentinel responds, for
    example because the same run installs the Sentinels, the master restarts without a failover.
  - Returns when a replica has caught up with its master, or when a Sentinel has a quorum again. Run this module on one host at a time.
  - Restarts nothing while one of I(others) is down, because the same fault could prevent this server from starting.
options:
  sentinels: {description: "Sentinels that can start a failover, as address:port.", type: list, elements: str, default: []}
  master_name: {description: Name of the master in Sentinel., type: str, required: true}
  is_sentinel: {description: Whether it is a Sentinel itself., type: bool, default: false}
  state: {description: C(stopped) stops the server after the failover. C(handed_over) performs only the failover., type: str,
    choices: [restarted, handed_over, stopped], default: restarted}
  stay: {description: "Servers that may become the master, as address:port; all if empty.", type: list, elements: str, default: []}
  package: {description: "A package to upgrade during the restart. If apt offers no newer version, the module does nothing.", type: str}
  if_outdated: {description: Do nothing unless the server uses replaced libraries or a replaced executable., type: bool, default: false}
  transaction: {description: "The transaction with the server's files, which is committed once the server is ready.", type: str}
  others: {description: "The servers of this kind on all other hosts of the run, as address:port.", type: list, elements: str, default: []}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
handed_over:
  description: Whether the server was the master and failed over to a replica.
  returned: success
  type: bool
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from ..module_utils.host import systemctl
from ..module_utils.host.apt_packages import has_newer, upgrade
from ..module_utils.host.replaced_libraries import outdated_services
from ..module_utils.host.transactions import Transaction
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis.client import SERVER, Client, RedisError, connect, endpoint, joined, wait_for

#: Seconds that a failover may take, and loading and synchronizing all data.
FAILOVER_TIME = 30
SYNC_TIME = 600
#: Seconds that another server may take to answer before this one is left as it is.
OTHERS_TIME = 10
#: Seconds that a Sentinel may take to see a replica's priority; it asks every ten.
PRIORITY_TIME = 30
#: Milliseconds that writes are held at most while the master hands over.
PAUSE = 20_000


def hand_over(client: Client, arguments: dict[str, Any]) -> bool:
    """Make a replica the master, if this is the master and there is one; tell whether that was so."""
    if client.role() != "master" or not arguments["sentinels"] or client.info("replication")["connected_slaves"] == "0":
        return False
    if arguments["state"] == "restarted" and not _masters(arguments):
        return False
    if arguments["stay"]:
        pass_over(arguments)
    # Before the pause: a silent Sentinel costs seconds, and to the others a master that holds writes so long is down.
    before = wait_for("a Sentinel to respond", lambda: _masters(arguments), FAILOVER_TIME)
    client("CLIENT", "PAUSE", PAUSE, "WRITE")
    try:
        # From now on nothing is written: what replicas lack is on its way.
        wait_for("a replica to catch up", lambda: _caught_up(client), PAUSE / 1000)
        sentinel, old = wait_for("a Sentinel to start the failover", lambda: _failover(arguments, before), FAILOVER_TIME)
        after = wait_for("the failover", lambda: (now := _master(sentinel, arguments)) != old and now, FAILOVER_TIME)
        # Sentinel would say so only later. Writes that were held are refused now, and the clients ask for the new master.
        client("REPLICAOF", *after)
        client("CONFIG", "REWRITE")
        client("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
    finally:
        client("CLIENT", "UNPAUSE")
    return True


def pass_over(arguments: dict[str, Any]) -> None:
    """Give replicas that do not stay the priority 0, with which Sentinel makes none of them the master.

    Raises:
        TimeoutError: if a Sentinel still would.
    """
    for replica in set(_passing(arguments)):
        with suppress(OSError, RedisError):
            Client(*endpoint(replica), arguments["server"])("CONFIG", "SET", "replica-priority", 0)
    wait_for("the Sentinels to exclude the departing replicas from failover", lambda: not list(_passing(arguments)), PRIORITY_TIME)


def _passing(arguments: dict[str, Any]) -> Iterator[str]:
    """Yield the replicas that do not stay, and that a Sentinel may make the master."""
    for address in arguments["sentinels"]:
        with suppress(OSError, RedisError):
            for words in Client(*endpoint(address), arguments["server"])("SENTINEL", "REPLICAS", arguments["master_name"]):
                replica = dict(zip(words[::2], words[1::2], strict=True))
                name = joined(replica["ip"], replica["port"])
                if name not in arguments["stay"] and replica["slave-priority"] != "0" and "down" not in replica["flags"]:
                    yield name


def client_of(arguments: dict[str, Any]) -> Client:
    """Return a new connection to this host's server; a failover closes the earlier ones."""
    return connect(arguments["server"])


def wait_for_others(arguments: dict[str, Any]) -> None:
    """Wait until all other servers serve.

    Raises:
        TimeoutError: if one does not.
    """
    for address in arguments["others"]:
        what = f"{address} to respond. This server is restarted only while all the others are available"
        wait_for(what, lambda address=address: Client(*endpoint(address), arguments["server"])("PING"), OTHERS_TIME)


def _caught_up(client: Client) -> bool:
    state = client.info("replication")
    replicas = [dict(part.split("=") for part in value.split(",")) for name, value in state.items() if name.startswith("slave")]
    return any(replica["state"] == "online" and replica["offset"] == state["master_repl_offset"] for replica in replicas)


def _master(sentinel: Client, arguments: dict[str, Any]) -> list[str]:
    return list(sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", arguments["master_name"]))


def _masters(arguments: dict[str, Any]) -> dict[str, list[str]]:
    """Return the Sentinels that answer, each with the master that it names."""
    masters = {}
    for address in arguments["sentinels"]:
        with suppress(OSError, RedisError):
            masters[address] = _master(Client(*endpoint(address), arguments["server"]), arguments)
    return masters


def _failover(arguments: dict[str, Any], before: dict[str, list[str]]) -> tuple[Client, list[str]] | None:
    """Return a Sentinel that replaces the master or has done so, and who was the master before; None if none does."""
    for address, old in before.items():
        with suppress(OSError, RedisError):
            sentinel = Client(*endpoint(address), arguments["server"])
            # A second failover could choose the old master, which lacks what was written since the first.
            if _master(sentinel, arguments) == old:
                sentinel("SENTINEL", "FAILOVER", arguments["master_name"])
            return sentinel, old
    return None


def _serves(arguments: dict[str, Any]) -> bool:
    client = client_of(arguments)
    if arguments["is_sentinel"]:
        return str(client("SENTINEL", "CKQUORUM", arguments["master_name"])).startswith("OK")
    replication, persistence = client.info("replication"), client.info("persistence")
    # While it writes the file for data that it just copied, it would not stop, and has no copy of its own.
    writing = persistence["aof_rewrite_in_progress"] == "1" or persistence["aof_rewrite_scheduled"] == "1"
    # One that is stopped for good need not follow the new master, whose firewall may not let it in any more.
    follows = arguments["state"] == "stopped" or replication.get("master_link_status") == "up"
    return not writing and (replication["role"] == "master" or follows)


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        argument_spec={
            "server": SERVER,
            "sentinels": {"type": "list", "elements": "str", "default": []},
            "master_name": {"type": "str", "required": True},
            "is_sentinel": {"type": "bool", "default": False},
            "state": {"type": "str", "choices": ["restarted", "handed_over", "stopped"], "default": "restarted"},
            "others": {"type": "list", "elements": "str", "default": []},
            "stay": {"type": "list", "elements": "str", "default": []},
            "package": {"type": "str"},
            "if_outdated": {"type": "bool", "default": False},
            "transaction": {"type": "str"},
        },
        supports_check_mode=True,
    )
    arguments = module.params
    service, state, package = arguments["server"]["service"], arguments["state"], arguments["package"]
    handed_over = False
    if (package and not has_newer(module, package)) or (arguments["if_outdated"] and service not in outdated_services()):
        module.exit_json(changed=False, handed_over=False)
    try:
        if not module.check_mode:
            wait_for_others(arguments)
            if not arguments["is_sentinel"]:
                try:
                    client = client_of(arguments)
                except (OSError, RedisError):
                    pass  # It does not serve: nothing to hand over.
                else:
                    handed_over = hand_over(client, arguments)
                    if state != "handed_over":
                        wait_for("the initial replication to finish", lambda: _serves(arguments), SYNC_TIME)
            if state == "stopped":
                systemctl.require(module, "disable", "--now", service)
            elif state == "restarted":
                if package:
                    upgrade(module, package)
                systemctl.require(module, "restart", service)
                wait_for(f"{service} to become ready", lambda: _serves(arguments), SYNC_TIME)
                if arguments["transaction"]:
                    Transaction(arguments["transaction"]).commit()
    except (OSError, RedisError) as error:
        module.fail_json(msg=f"{service}: {error}\nSee journalctl -u {service}")
    module.exit_json(changed=state != "handed_over" or handed_over, handed_over=handed_over)


if __name__ == "__main__":
    main()
