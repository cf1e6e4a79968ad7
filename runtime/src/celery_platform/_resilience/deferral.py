"""Republishes a task that may not run yet, with the state that it needs for its next attempt."""

from __future__ import annotations

import logging
import time
from typing import Any, NamedTuple, NoReturn

from celery.app.task import Context, Task
from celery.exceptions import Ignore, Reject, Retry

from celery_platform._brokers.errors import REFUSED_WAIT, RepublishFailed
from celery_platform._core.messages import is_number
from celery_platform._dead_letters.model import RUNS_HEADER
from celery_platform._resilience.retries import TURN_HEADER, republish
from celery_platform.exceptions import SlotsUnavailable, TaskDeferred

logger = logging.getLogger("celery_platform.resilience")

#: The header that holds the seconds of a task's latest deferral.
DELAY_HEADER = "celery_platform_delay"


class History(NamedTuple):
    """The values of the headers that a deferral preserves. Each is 0 if the message does not have it."""

    turn: float
    delay: float
    #: Runs that were lost with their process. If a deferral reset this count, a task could kill processes for ever.
    runs: float

    @classmethod
    def pop(cls, request: Context) -> History:
        """Remove the headers from a request, so that neither the task nor its retries see them."""
        return cls(*(_pop_number(request, name) for name in (TURN_HEADER, DELAY_HEADER, RUNS_HEADER)))


def _pop_number(request: Context, name: str) -> Any:
    # A header is normally in both places, but tracing tools may replace `request.headers` with their own.
    value = vars(request).pop(name, None)
    (request.headers or {}).pop(name, None)
    return value if is_number(value, 0, 2**33) else 0


def defer(task: Task, deferred: TaskDeferred, history: History) -> NoReturn:
    """Republish the running task with a delay, and end this run.

    Raises:
        Retry: normally. The task's state becomes RETRY, but its retry count stays the same.
        Ignore: if Redis is unavailable. It is often the result backend too, and a failure to store the state would fail the task.
        Reject: if the broker is unavailable. The worker requeues the message, which does not count as a run.
        RepublishFailed: if the broker will never accept the message, or the message is already acknowledged.
    """
    headers: dict[str, float] = {DELAY_HEADER: deferred.countdown} | ({RUNS_HEADER: history.runs} if history.runs else {})
    try:
        republish(task, deferred.countdown, task.request.retries, turn=deferred.turn or history.turn, headers=headers)
    except RepublishFailed as error:
        if not error.requeue:
            raise
        # The message returns without a delay.
        time.sleep(REFUSED_WAIT)
        raise Reject(error.reason, requeue=True) from error
    message = f"Deferred for {deferred.countdown} s: {deferred.reason}"
    if isinstance(deferred.__cause__, SlotsUnavailable):
        logger.info(message)
        raise Ignore(message) from None
    raise Retry(message, when=deferred.countdown) from None
