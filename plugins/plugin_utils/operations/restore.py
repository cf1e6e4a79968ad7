"""The operation `restore`. It collects errors instead of raising them, because a failed run must still undrain the workers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ..commands import command
from .backup_reports import redis_masters

Facts = Mapping[str, Any]


def find_master(_: Facts, *, roles: Mapping[str, Facts], redis: Sequence[str]) -> dict[str, str]:
    """Return the `host` that checks and loads the backup, and an `error` unless it is the only master.

    Args:
        roles: the result of `redis_dump` on each host of the run.
        redis: the Redis hosts. Without a master, the first one in the run reports the error.
    """
    masters = redis_masters(roles)
    if len(masters) == 1:
        return {"host": masters[0], "error": ""}
    cause = f"Several hosts claim to be the Redis master: {', '.join(masters)}" if masters else "No Redis master is reachable"
    lines = [f"{cause}. Nothing was restored. Run `{command('status')}`."]
    lines += [f"{host}: {role['msg']}" for host, role in roles.items() if "msg" in role]
    return {"host": next(host for host in [*masters, *redis] if host in roles), "error": "\n".join(lines)}


def plan(_: Facts, *, previews: Mapping[str, Facts], errors: Mapping[str, str], check: bool) -> dict[str, bool]:
    """Return whether the run `restores`, given the results of `redis_load` in check mode and the errors so far, both by host."""
    return {"restores": not check and not any(errors.values()) and any(preview.get("added") for preview in previews.values())}


def report(_: Facts, *, errors: Mapping[str, str], undrained: Mapping[str, Facts], note: str) -> dict[str, str]:
    """Return the `text` that names the hosts that stay drained, and the `error` of the run. Either may be empty.

    Args:
        errors: the errors of the restore by host.
        undrained: the result of `celery_drain` by host.
        note: how the note of a restore's own drain begins. Another drain was left in place.
    """
    lines, failures = [], [error for error in errors.values() if error]
    for host, result in undrained.items():
        remedy = f"`{command(f'undrain {host}')}`"
        if result.get("unreachable") or result.get("failed"):
            cause = "the host is unreachable" if result.get("unreachable") else result.get("msg", "")
            failures.append(f"The workers on {host} may not be running: {cause}\nFix the cause, then run {remedy}.")
        elif result.get("note") and not result["note"].startswith(note):
            lines.append(f"{host} stays drained ({result['note']}). Undrain it with {remedy}.")
    return {"text": "\n".join(lines), "error": "\n".join(failures)}
