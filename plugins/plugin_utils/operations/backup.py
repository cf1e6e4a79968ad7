"""The operation `backup`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from .backup_reports import backup_location, backup_name, backup_source
from .options import RefusedError

Facts = Mapping[str, Any]


def require_redis(_: Facts, *, redis: Sequence[str], hosts: Sequence[str]) -> dict[str, Any]:
    """Refuse a backup or restore without a Redis host. Ansible would skip its plays and report success."""
    if not redis:
        raise RefusedError(
            "Nothing was done, because the group redis has no hosts. For an external Redis, use the backups of its provider."
        )
    if set(redis).isdisjoint(hosts):
        raise RefusedError("Nothing was done, because --limit excludes every host in the group redis.")
    return {}


def plan(
    _: Facts, *, roles: Mapping[str, Facts], now: float, deployment: str, folder: str, persistent: bool, uploads: bool
) -> dict[str, Any]:
    """Decide which host to back up, and whether the backup counts.

    Args:
        roles: the result of `redis_dump` by host.
        now: seconds since the epoch.
        deployment: the deployment's ID.
        folder: the backup directory on the controller.
        persistent: whether the directory outlives the run, which the workspace of a CI job does not.
        uploads: whether `redis_backup_upload_command` is set.

    Returns:
        `source`: the host to back up.
        `time`, `deployment` and `path`: the identity of the backup.
        `location`: its place for the hosts' record; empty if it must not be recorded, and `warning` then says why.
        `check_text`: the report in check mode.
    """
    source = backup_source(roles)
    location = backup_location(folder) if persistent else "uploaded" if uploads else ""
    vanishes = (
        f"WARNING: {folder} is deleted when this job ends, so the status and the alert do not count this backup. "
        "Set redis_backup_upload_command, or set redis_backup_directory to a persistent volume."
    )
    return {
        "source": source,
        "time": int(now),
        "deployment": deployment,
        "path": f"{folder}/{backup_name(int(now), deployment)}",
        "location": location,
        "warning": "" if location else vanishes,
        "check_text": f"Check mode: no backup was created. Redis on {source} would be saved to {folder}.",
    }
