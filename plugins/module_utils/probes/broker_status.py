"""Module `broker_status`: one line about each broker on the host."""

from __future__ import annotations

import json
import os
import re
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..rabbitmq import programs
from ..rabbitmq.cli import Rabbit, RabbitError
from ..rabbitmq.erlang import script
from ..redis.client import DAMAGED, PAUSED_MAXMEMORY, SERVER, RedisError, connect


def megabytes(size: str) -> str:
    """Return a size in bytes as it is read."""
    return f"{int(size) / 2**20:.0f} MB"


def last_repair(directory: str) -> str:
    """Return a note on the newest copy of a repaired append-only file; '' if there is none."""
    folder = os.path.join(directory, DAMAGED)
    names = os.listdir(folder) if os.path.isdir(folder) else []
    times = [found.groups() for name in names if (found := re.match(r"(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)", name))]
    return ", damaged end of the append-only file truncated on {}-{}-{} {}:{} UTC (copy in {})".format(*max(times), folder) if times else ""


def redis_line(server: dict[str, Any]) -> tuple[str, bool]:
    """Return what a Redis does, and whether it refuses new tasks because its disk is nearly full.

    Raises:
        OSError: if it does not answer.
        RedisError: if it refuses.
    """
    client = connect(server)
    about, state, memory = (client.info(section) for section in ("server", "replication", "memory"))
    if state["role"] == "master":
        count = int(state["connected_slaves"])
        role = f"master of {count} {'replica' if count == 1 else 'replicas'}" if count else "master"
    else:
        role = f"replica of {state['master_host']}, {'connected' if state['master_link_status'] == 'up' else 'DISCONNECTED'}"
    version = about.get("valkey_version") or about["redis_version"]
    most = f" of {megabytes(memory['maxmemory'])}" if memory["maxmemory"] != "0" else ""
    paused = memory["maxmemory"] == PAUSED_MAXMEMORY
    note = (", disk nearly full" if paused else most) + last_repair(client.pairs("CONFIG", "GET", "dir")["dir"])
    return f"{version}, {role}, {megabytes(memory['used_memory'])}{note}", paused


def rabbitmq_line(module: AnsibleModule, node: str) -> str:
    """Return what a node of RabbitMQ does.

    Raises:
        RabbitError: if it does not respond.
    """
    if not module.get_bin_path("rabbitmqctl"):
        raise RabbitError("rabbitmqctl is not installed")
    # Each command starts an Erlang VM, so one program collects everything.
    summary = json.loads(Rabbit(module, node)("eval", script(programs.NODE_SUMMARY)).splitlines()[0])
    if not summary:
        raise RabbitError(f"RabbitMQ is stopped in the node {node}")
    alarms = "".join(f", {resource} ALARM" for resource in summary["alarms"])
    stalled = f", {summary['stalled']} delayed tasks STALLED" if summary["stalled"] else ""
    return "{version}, {running} of {members} nodes running, leads {led} of {queues} queues".format(**summary) + alarms + stalled


ARGUMENTS = {"redis": {name: value for name, value in SERVER.items() if name != "required"}, "rabbitmq": {"type": "str"}}


def probe(module: AnsibleModule) -> dict[str, Any]:
    """Return the module's result."""
    told: dict[str, Any] = {"redis": "", "redis_refuses": False, "rabbitmq": ""}
    try:
        told["redis"], told["redis_refuses"] = redis_line(module.params["redis"]) if module.params["redis"] else ("", False)
    except (OSError, RedisError) as error:
        told["redis"] = f"not responding: {error}"
    try:
        told["rabbitmq"] = rabbitmq_line(module, module.params["rabbitmq"]) if module.params["rabbitmq"] else ""
    except RabbitError as error:
        told["rabbitmq"] = f"not responding: {str(error).splitlines()[0]}"
    return told
