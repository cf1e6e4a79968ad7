"""Lists the limits and the times that tasks wait for (`celery-platform backlog waits`). The cost does not depend on the backlog."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from celery import Celery

from celery_platform._brokers.lanes import UNLIMITED
from celery_platform._brokers.rabbitmq import held
from celery_platform._brokers.redis.held import count_by_name
from celery_platform._brokers.redis.search import SCHEDULED
from celery_platform._control.revoke_stores import encode, stored_revokes
from celery_platform._control.scheduled_tasks import ScheduledTasks
from celery_platform._core.messages import is_number
from celery_platform._core.revoke_rules import is_revoked
from celery_platform._operations import totals
from celery_platform._operations.backlog import open_store
from celery_platform._operations.rabbitmq_listing import Listing
from celery_platform._resilience.gates import Gate
from celery_platform.settings import Settings

#: The scheduled tasks that are listed.
MAX_SCHEDULED = 100


def _limits(task: str, settings: Settings) -> Iterator[str]:
    gate = Gate() if task == UNLIMITED else Gate.of(task, settings)
    if gate.concurrency:
        limit = settings.concurrency_limits[gate.concurrency]
        yield f"concurrency limit of {int(limit)}" + ("" if isinstance(limit, int) else f" per {limit.per}")
    if gate.rate:
        yield f"rate limit of {settings.rate_limits[gate.rate]}"
    if gate.breaker:
        yield f"circuit breaker {gate.breaker}"


def held_tasks(app: Celery, settings: Settings, queues: list[str]) -> list[dict[str, Any]]:
    """Return the number of held tasks by queue and name, with the limits that apply to them."""
    counts = Counter[tuple[str, str]]()
    if settings.uses_rabbitmq:
        with app.connection_for_read(heartbeat=0) as connection:
            channel = connection.ensure_connection(max_retries=3).default_channel
            for lane in held.list_lanes(channel, totals.lanes, verify=False):
                if lane.queue in queues:
                    counts[lane.queue, re.sub(r"--\d{1,3}$", "", lane.key)] += held.length(channel, lane)
    else:
        with open_store(settings) as store:
            counts = count_by_name(store.client, settings.key_prefix, queues)
    rows = (+counts).most_common()
    return [{"queue": queue, "task": task, "count": count, "limits": [*_limits(task, settings)]} for (queue, task), count in rows]


def next_tasks(app: Celery, settings: Settings, queues: list[str]) -> list[dict[str, Any]]:
    """Return the next scheduled tasks and retries in Redis."""
    with app.pool.acquire(block=True) as connection, connection.default_channel.conn_or_acquire() as client:
        tasks = ScheduledTasks(connection.default_channel, client, queues).earliest(MAX_SCHEDULED)
        earliest = sorted(tasks, key=lambda task: task.time)[:MAX_SCHEDULED]
    revokes = stored_revokes(app, settings) if earliest else {}
    return [task.as_json() | {"revoked": is_revoked(task.original.headers, revokes, encode)} for task in earliest]


def next_listed_tasks(app: Celery, settings: Settings, queues: list[str], listing: Listing) -> list[dict[str, Any]]:
    """Return the next scheduled tasks and retries in RabbitMQ. Revoked tasks stay there until they are due, so they come last."""
    tasks = [task for task in listing.tasks if task.state == SCHEDULED and task.queue in queues]
    revokes = stored_revokes(app, settings) if tasks else {}
    marked = [(is_revoked(task.headers, revokes, encode), task) for task in tasks]
    return [
        {
            "id": task.id,
            "task": task.name,
            "queue": task.queue,
            "time": datetime.fromtimestamp(task.due, UTC).isoformat(timespec="seconds") if task.due else None,
            "retries": retries if is_number(retries := task.headers.get("retries")) else 0,
            "revoked": revoked,
        }
        for revoked, task in sorted(marked, key=lambda pair: (pair[0], pair[1].due))[:MAX_SCHEDULED]
    ]
