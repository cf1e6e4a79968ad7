"""The tasks that wait in RabbitMQ, as `celery-stack` has read them on a broker's host.

AMQP shows a task only by delivering it, so the runtime cannot read them itself. A listing is a JSON object:

- `tasks`: the state, the queue and the AMQP properties of each task. The properties are in base64, and have only a few headers.
- `unread`: by queue, the number of tasks beyond the `limit`. Scheduled tasks count under an empty name.
"""

from __future__ import annotations

import base64
import json
import os
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

import amqp

from celery_platform._brokers.redis.message import UNKNOWN_NAME, bounded_name
from celery_platform._brokers.redis.search import QUEUED, SCHEDULED
from celery_platform._core.messages import MALFORMED_ERRORS
from celery_platform._core.recovery_rules import due_time
from celery_platform._core.text import LISTING_VARIABLE

#: The latest Unix time that can be displayed.
LATEST = 2**37


class ListedTask(NamedTuple):
    """A task with one of the states of _brokers/redis/search.py. `due` is a Unix time, or 0."""

    state: str
    queue: str
    id: str
    name: str
    due: float
    headers: dict[str, Any]


@dataclass(frozen=True)
class Listing:
    """The tasks in the order of their queues."""

    tasks: list[ListedTask]
    unread: dict[str, int]
    limit: int

    @property
    def notice(self) -> str:
        """The sentence that says how many tasks were not read, or ''."""
        if not self.unread:
            return ""
        unread = sum(self.unread.values())
        return f"Reading RabbitMQ stops at {self.limit} waiting and {self.limit} scheduled tasks, so {unread} were not read."


def given_listing() -> Listing | None:
    """Return the listing on standard input, if the caller has announced one."""
    if not os.environ.get(LISTING_VARIABLE):
        return None
    document = json.load(sys.stdin)
    return Listing([*_distinct(_task(*row) for row in document["tasks"])], document["unread"], document["limit"])


def _task(state: str, queue: str, properties: str) -> ListedTask:
    message = amqp.Message()
    try:
        message._load_properties(message.CLASS_ID, base64.b64decode(properties), 0)
    except MALFORMED_ERRORS:
        return ListedTask(state, queue, "", UNKNOWN_NAME, 0, {})
    # Message protocol 1 has no headers.
    headers = {"id": message.properties.get("correlation_id", "")} | (message.headers or {})
    due = min(max(due_time(headers), 0), LATEST)
    if state == QUEUED and due > time.time():
        state = SCHEDULED
    return ListedTask(state, queue, bounded_name(str(headers["id"])), bounded_name(str(headers.get("task") or UNKNOWN_NAME)), due, headers)


def _distinct(tasks: Iterator[ListedTask]) -> Iterator[ListedTask]:
    """Skip the second sighting of a countdown that moved to the next queue during the reading."""
    seen = set()
    for task in tasks:
        if not task.due or (task.id, task.due) not in seen:
            seen.add((task.id, task.due))
            yield task
