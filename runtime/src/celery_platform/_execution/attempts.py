"""DOCSTRING."""

from __future__ import annotations

import math
import time
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

from celery.worker.control import inspect_command
from celery.worker.state import active_requests
from kombu.utils.functional import LRUCache

#: Seconds until a dead letter is tried again that could not be written.
RETRY_INTERVAL = 5
#: Seconds that workers have to answer what became of a task. One that is busy with a task in its only process does not.
REPLY_TIMEOUT = 1
#: Tasks that a worker remembers to have ended, the latest ones: some MB.
MAX_FINISHED = 10_000


def timestamp(when: datetime | str) -> float:
    """Return a time of a result in seconds since the epoch."""
    moment = datetime.fromisoformat(when) if isinstance(when, str) else when
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()


class AttemptState(StrEnum):
    """What became of a task that was delivered again."""

    RUNS = "runs"
    ENDED = "ended"
    LOST = "lost"


#: When tasks ended in this worker (time.monotonic), their messages settled for good, by CountedRequest.attempt.
finished_attempts = LRUCache(MAX_FINISHED)


def local_state(age: float, **attempt: Any) -> AttemptState:
    """Return what this worker knows of an attempt at a task: whether it runs, or has ended in so many seconds past."""
    if finished_attempts.get(frozenset(attempt.items()), -math.inf) >= time.monotonic() - age:
        return AttemptState.ENDED
    return AttemptState.RUNS if any(request.id == attempt["id"] for request in tuple(active_requests)) else AttemptState.LOST


@inspect_command(name="fate_of_task", args=[("id", str), ("retries", int), ("age", float)], visible=False)  # type: ignore[untyped-decorator]
def report_state(state: Any, age: float, **attempt: Any) -> str:
    """Answer another worker what became of a task."""
    return local_state(float(age), **attempt)
