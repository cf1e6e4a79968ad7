"""Tracks whether an attempt to run a task is running, finished or lost, and reports that to other workers.

A redelivery does not prove that a worker died. A worker still runs the task if it only lost its connection, or if the task exceeds the
visibility timeout of Redis. Before a task is given up after too many redeliveries, all workers and the result backend are therefore
queried (`CountingConsumer.attempt_state`). A finished task is acknowledged, and a running task is waited for.
"""

from __future__ import annotations

import math
import time
from enum import StrEnum

from celery.worker.control import inspect_command
from celery.worker.state import active_requests
from kombu.utils.functional import LRUCache

#: Seconds before a failed write to the broker is retried, or a running attempt is checked again.
RETRY_INTERVAL = 5
#: Seconds to wait for workers to report an attempt's state. A worker that runs a task in its only process cannot reply.
REPLY_TIMEOUT = 1
#: Number of recently finished attempts that a worker remembers. They take a few MB.
MAX_FINISHED = 10_000


class AttemptState(StrEnum):
    """The state of the previous attempt to run a redelivered task."""

    RUNS = "runs"
    ENDED = "ended"
    LOST = "lost"


#: When each attempt finished in this worker (time.monotonic), by `CountedRequest.attempt`.
finished_attempts = LRUCache(MAX_FINISHED)


def local_state(age: float, **attempt: object) -> AttemptState:
    """Return the state of an attempt in this worker. ENDED means that it finished within the last `age` seconds."""
    if finished_attempts.get(frozenset(attempt.items()), -math.inf) >= time.monotonic() - age:
        return AttemptState.ENDED
    return AttemptState.RUNS if any(request.id == attempt["id"] for request in tuple(active_requests)) else AttemptState.LOST


@inspect_command(name="fate_of_task", args=[("id", str), ("retries", int), ("age", float)], visible=False)  # type: ignore[untyped-decorator]
def report_state(state: object, age: float, **attempt: object) -> str:
    """Report the state of an attempt to another worker."""
    return local_state(float(age), **attempt)
