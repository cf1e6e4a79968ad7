"""Checks the Redis, the cache and the Sentinel of one host."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from ..redis.client import DAMAGED, PAUSED_MAXMEMORY, Client, RedisError, connect
from .expected import Expected, Outcome
from .findings import Finding

#: The fractions of `maxmemory` above which each finding applies.
MEMORY_LIMITS = {"RedisMemoryFull": 0.95, "RedisMemoryHigh": 0.8}


def _megabytes(size: str) -> str:
    return f"{int(size) / 2**20:.0f} MB"


def last_repair(directory: str) -> str:
    """Return a note on the newest copy of a repaired append-only file; '' if there is none."""
    folder = os.path.join(directory, DAMAGED)
    names = os.listdir(folder) if os.access(folder, os.R_OK) else []
    times = [found.groups() for name in names if (found := re.match(r"(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)", name))]
    return ", damaged end of the append-only file truncated on {}-{}-{} {}:{} UTC (copy in {})".format(*max(times), folder) if times else ""


def read_state(client: Client) -> dict[str, str]:
    """Return INFO and the settings that the checks need. Raises OSError or RedisError."""
    return client.info("default") | client.pairs("CONFIG", "GET", "dir", "min-replicas-to-write")


def describe(state: Mapping[str, str]) -> str:
    """Return the version, role and memory usage of a server."""
    if state["role"] == "master":
        count = int(state["connected_slaves"])
        role = f"master of {count} {'replica' if count == 1 else 'replicas'}" if count else "master"
    else:
        role = f"replica of {state['master_host']}, {'connected' if state['master_link_status'] == 'up' else 'DISCONNECTED'}"
    limit = {"0": "", PAUSED_MAXMEMORY: ", disk nearly full"}.get(state["maxmemory"], f" of {_megabytes(state['maxmemory'])}")
    version = state.get("valkey_version") or state["redis_version"]
    return f"{version}, {role}, {_megabytes(state['used_memory'])}{limit}{last_repair(state['dir'])}"


def check(expected: Expected, kind: str) -> Outcome:
    """Check one of the expected `servers`. The cache only has to respond, because it may be full and has no replicas."""
    server, outcome = expected.servers[kind], Outcome()
    row = server["service"].removesuffix(".service")
    try:
        client = connect(server)
        if kind == "redis":
            return _check_redis(expected.host, row, read_state(client))
        if kind == "sentinel":
            return _check_sentinel(expected, row, client)
    except (OSError, RedisError) as error:
        outcome.add_outage("RedisDown", expected.host, row, error)
        outcome.facts[kind] = {"serves": False}
    return outcome


def _check_redis(host: str, row: str, state: Mapping[str, str]) -> Outcome:
    outcome, is_master = Outcome(rows={row: {"what": describe(state)}}), state["role"] == "master"
    if state["maxmemory"] == PAUSED_MAXMEMORY or state.get("aof_last_write_status") == "err":
        outcome.add_fault("RedisDiskFull", host, row, "refusing writes", "its disk is nearly full")
    if not is_master and state["master_link_status"] != "up":
        outcome.add_fault("RedisReplicationBroken", host, row, "disconnected", f"its master is {state['master_host']}")
    needed = int(state["min-replicas-to-write"])
    if is_master and (good := int(state.get("min_slaves_good_slaves", needed))) < needed:
        outcome.add_fault("RedisRefusesWrites", host, row, "refusing writes", f"{good} replicas are in sync, and it needs {needed}")
    outcome.facts["redis"] = {"master": is_master, "replicas": int(state["connected_slaves"]), "serves": not outcome.findings}
    used = int(state["used_memory"]) / int(state["maxmemory"]) if state["maxmemory"] not in ("0", PAUSED_MAXMEMORY) else 0
    if name := next((name for name, limit in MEMORY_LIMITS.items() if used > limit), ""):
        outcome.findings.append(Finding(name, host, f"{row} on {host} uses {used:.0%} of its memory limit", row))
    return outcome


def _check_sentinel(expected: Expected, row: str, client: Client) -> Outcome:
    outcome = Outcome()
    try:
        client("SENTINEL", "CKQUORUM", expected.master_name)
    except RedisError as error:
        outcome.add_fault("RedisSentinelQuorumLost", expected.host, row, "without a quorum", str(error))
    outcome.facts["sentinel"] = {"serves": not outcome.findings}
    return outcome
