"""Chooses, judges and describes backups for `backup`, `restore` and `status`. Times are in seconds since the epoch."""

from __future__ import annotations

import hashlib
import os
import socket
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from ...module_utils.host.text import duration, table
from ..commands import command
from ..identity.backups import Backup, backups_in, file_name

KINDS = {
    "queued": "queued",
    "scheduled": "scheduled",
    "unacknowledged": "unacknowledged",
    "set_aside": "set aside",
    "dead_letters": "dead letters",
    "results": "results",
}
SKIPPED = {"present": "already in Redis", "finished": "finished since the backup", "restored_before": "restored before"}
#: Rows of a table or list.
MOST_SHOWN = 20
#: Seconds by which the clocks of two controllers may differ.
CLOCK_SKEW = 3600

Counts = Mapping[str, Mapping[str, int]]


def backup_name(time: float, deployment: str = "") -> str:
    """Return the file name of a deployment's backup that was taken at this time."""
    return file_name(time, deployment)


def backup_time(path: str) -> int:
    """Return the time in a backup's file name, or 0 if `celery-stack backup` did not name the file."""
    return Backup.at(Path(path)).time


def backup_files(directory: str) -> list[str]:
    """Return the paths of the backups in a directory, newest first."""
    return [str(backup.path) for backup in backups_in([Path(directory)])]


def backup_location(directory: str) -> str:
    """Return an identifier for a directory on this controller."""
    return hashlib.sha256(f"{socket.gethostname()}:{directory}".encode()).hexdigest()[:16]


def backup_source(roles: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the best host to back up, given each host's result of `redis_dump`."""
    return min(roles, key=lambda host: (roles[host]["rank"], -roles[host]["replicas"]))


def redis_masters(roles: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """Return the hosts that may be the master. A former master that has just restarted also claims the role, but has no replicas."""
    masters = [host for host, role in roles.items() if role.get("rank") == 1]
    return [host for host in masters if roles[host]["replicas"]] or masters


def backup_health(
    records: Sequence[Mapping[str, Any]], directory: str, max_age: int, now: float, files: Sequence[str] | None = None
) -> dict[str, Any]:
    """Return a `summary` line and the `problems` of the backups.

    Args:
        records: the backup record of each reachable Redis host.
        directory: the backup directory on this controller.
        max_age: seconds after which a backup is overdue; 0 for never.
        now: the current time.
        files: the backups that count, newest first. By default, all in the directory.
    """
    record = max(records, key=lambda one: one["last"])
    files = backup_files(directory) if files is None else files
    recorded = backup_name(record["last"], record.get("deployment", ""))
    # A file that is dated in the future would hide every missed backup.
    newest = next((os.path.basename(file) for file in files if backup_time(file) <= now + CLOCK_SKEW), "")
    local = backup_time(newest)
    # On the controller that took the last backup, only a file proves that it still exists.
    taken_here = record["location"] == backup_location(directory)
    last = local if taken_here else max(local, record["last"])
    summary = f"Last backup: {recorded if last > local else newest} ({duration(now - last)} old)" if last else "Last backup: none"
    if last > local:
        summary += ", not in this controller's backup directory"
    # A new site has max_age for its first backup, even if the controller had older backups when the site was deployed.
    is_first = not record["location"] and last in (0, record["last"])
    deployed = min(one["deployed"] for one in records)
    if not max_age or now - (max(last, deployed) if is_first else last) <= max_age:
        return {"summary": summary, "problems": []}
    if last:
        problem = f"the last Redis backup is {duration(now - last)} old, and redis_backup_max_age is {duration(max_age)}"
    elif taken_here:
        problem = f"the last Redis backup, {recorded}, is missing from {directory}"
    else:
        problem = f"Redis has never been backed up, and was deployed {duration(now - deployed)} ago"
    return {"summary": summary, "problems": [f"{problem}. Run `{command('backup')}`, and check its cron job."]}


def has_tasks(counts: Counts) -> bool:
    """Return whether any application has tasks or dead letters."""
    return any(number for numbers in counts.values() for kind, number in numbers.items() if kind != "results")


def backup_table(counts: Counts, is_broker: bool = True) -> str:
    """Return the numbers of tasks, dead letters and results as a table, with a row for each application."""
    kinds = list(KINDS) if is_broker or has_tasks(counts) else ["results"]
    rows = [["APPLICATION", *(KINDS[kind].upper() for kind in kinds)]]
    empty = ["(none)", *"0" * len(kinds)]
    rows += [[name, *(str(counts[name][kind]) for kind in kinds)] for name in sorted(counts)[:MOST_SHOWN]] or [empty]
    lines = [table(rows, right_aligned=range(1, len(kinds) + 1))]
    return "\n".join(lines + ([f"… and {len(counts) - MOST_SHOWN} more applications"] if len(counts) > MOST_SHOWN else []))


def _earlier_backups(path: str, index_name: str, files: Sequence[str] | None) -> list[str]:
    directory = os.path.dirname(path)
    lines = []
    for other in backup_files(directory) if files is None else files:
        if not backup_time(path) or backup_time(other) < backup_time(path):
            known = Backup.at(Path(other)).entry(index_name)
            lines.append(f"  {other}" + (f" ({known['tasks']} tasks and dead letters, {known['results']} results)" if known else ""))
    if not lines:
        return [f"There is no earlier backup in {directory}."]
    return ["To restore an earlier backup, add --file <path>:", *lines[:MOST_SHOWN]]


def restore_preview(
    result: Mapping[str, Any], path: str, index_name: str, now: float, files: Sequence[str] | None = None, is_broker: bool = True
) -> str:
    """Describe a backup and the running Redis, from the result of `redis_load` in check mode. `files` are the alternatives."""
    taken = result["created"] or backup_time(path)
    age = f"{datetime.fromtimestamp(taken, UTC):%Y-%m-%d %H:%M} UTC, {duration(now - taken)} ago" if taken else "at an unknown time"
    lines = [f"Backup: {path}", f"Taken {age}. It contains:", backup_table(result["saved"], is_broker)]
    if not has_tasks(result["saved"]) and (is_broker or not any(counts["results"] for counts in result["saved"].values())):
        missing = "no tasks and no dead letters" if is_broker else "no results"
        lines += ["", f"WARNING: This backup contains {missing}.", *_earlier_backups(path, index_name, files)]
    if has_tasks(result["live"]):
        lines += ["", "Redis now contains:", backup_table(result["live"])]
    return "\n".join(lines)


def restore_summary(result: Mapping[str, Any], check: bool = False) -> str:
    """Say what `redis_load` has restored and skipped, or would in check mode."""
    added = ", ".join(f"{result['added'].get(kind, 0)} {title}" for kind, title in (KINDS | {"other": "other keys"}).items())
    if result["keys"]:
        lines = [f"Check mode: nothing was changed. A restore would add {added}." if check else f"Restored {added}."]
    else:
        lines = ["Nothing was restored: the backup has nothing to add to Redis."]
    if skipped := [f"{result['omitted'][reason]} {text}" for reason, text in SKIPPED.items() if result["omitted"].get(reason)]:
        lines.append(f"Skipped tasks and dead letters: {', '.join(skipped)}.")
    if result["omitted"].get("restored_before"):
        lines.append("The tasks that were restored before have left Redis and may have run. To queue them again, add --again.")
    return "\n".join(lines)
