"""Reports the tasks that producers have sent with plain Celery's settings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ...module_utils.host.text import counted
from ..commands import command

Facts = Mapping[str, Any]


def unmigrated_tasks(unprefixed: Sequence[Facts], application: Facts, tasks: Sequence[str] | None, old_broker: Facts) -> list[str]:
    """Return the problems of one application for `celery-stack status`."""
    name = application["name"]
    problems = [f"The old broker of {name} cannot be checked for unread tasks. {problem}" for problem in old_broker.get("problems", [])]
    if old_broker.get("unread"):
        fix = f"Run `{command('migrate')}`, and switch the producers that still use the old settings."
        problems.append(f"The old broker of {name} has {old_broker['unread']}, which no worker reads. {fix}")
    for found in unprefixed:
        is_own = found["queue"] in application["queues"] and (tasks is None or not set(tasks).isdisjoint(found["tasks"]))
        if is_own and found["database"] != old_broker.get("database"):
            problems.append(
                f"{name} has {counted(found['count'], 'task')} for the queue {found['queue']} in Redis database {found['database']} "
                f"without the key prefix {name}:, which no worker reads. A producer uses plain Celery's settings. "
                "See docs/how-to/migration.md, "
                f"and run `{command('migrate')}`."
            )
    return problems
