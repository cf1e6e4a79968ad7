"""Orders the states of a task, so that its stored state only moves forward.

A success ranks above a failure or a revocation, and these rank above all other states. A run never replaces a state of a higher rank that
another run has stored meanwhile. An earlier use of the same task ID does not count.

Celery sends a retry before it stores RETRY, so the next run can finish first. Here RETRY is stored before the retry is sent.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import sys
import time
import traceback
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any

from celery import Task, signals, states
from celery.app import trace
from celery.backends.base import Backend
from celery.exceptions import Retry

from celery_platform._core import patches
from celery_platform._results.retries import is_outage, no_retries

logger = logging.getLogger("celery_platform.deliveries")

#: The attribute of a request with the Unix time at which its run began.
BEGAN = "_celery_platform_began"
#: The attribute of a request whose RETRY state has been stored.
RETRY_STORED = "_celery_platform_retry_stored"
RANKS = {states.FAILURE: 1, states.REVOKED: 1, states.SUCCESS: 2}


def install() -> None:
    """Order the states that the workers of this process store.

    Raises:
        UnsupportedVersion: if Celery lacks the target of the patch.
    """
    patches.TASK_RETRY.apply(_storing_state_first, purpose="ordering")
    signals.task_prerun.connect(_record_beginning, weak=False)


def _record_beginning(task: Task, **_: object) -> None:
    setattr(task.request, BEGAN, time.time())


def began(request: object) -> float:
    """Return the Unix time from which stored states belong to the request's task, or 0 if all do."""
    delivery = getattr(request, "delivery_info", None) or {}
    if delivery.get("redelivered"):
        return 0
    return getattr(request, BEGAN, 0)


def later_state(backend: Backend, task_id: str, state: str, since: float, due: float | None = None) -> str | None:
    """Return the stored state if `state` must not replace it.

    `since` is the result of `began`. `due` is the Unix time of a state that is stored late: among states of one rank, the newer stays.
    """
    if not backend.persistent:
        # The backend `rpc` would consume the client's reply.
        return None
    try:
        stored = backend.get_task_meta(task_id, cache=False)
    except Exception as error:
        if is_outage(backend, error):
            raise
        # Results are disabled, or the stored state is unreadable.
        return None
    status = str(stored["status"])
    if status == states.PENDING:
        return None
    stored_at = _stored_at(backend, stored)
    stored_rank, rank = RANKS.get(status, 0), RANKS.get(state, 0)
    if stored_rank > rank and stored_at >= since:
        return status
    if stored_rank == rank and due is not None and stored_at > due:
        return status
    return None


def _stored_at(backend: Backend, stored: Mapping[str, Any]) -> float:
    """Return the Unix time of a stored state, or 0 if the backend has none."""
    moment = stored.get("date_done")
    if not moment:
        return 0
    if isinstance(moment, str):
        moment = datetime.fromisoformat(moment)
    # Django's naive dates are in local time, and Celery's are in UTC.
    if moment.tzinfo is None and not hasattr(backend, "TaskModel"):
        moment = moment.replace(tzinfo=UTC)
    return float(moment.timestamp())


def ignores_result(task: Task) -> bool:
    """Return whether Celery stores no result for the task's current run."""
    # Older versions of Celery disregard a call's `ignore_result` option here.
    resolve = getattr(trace, "get_actual_ignore_result", None)
    return bool(resolve(task, task.request) if resolve else task.ignore_result)


def _storing_state_first(retry: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(retry)
    def store_and_retry(
        self: Task,
        args: Any = None,
        kwargs: Any = None,
        exc: BaseException | None = None,
        throw: bool = True,
        eta: Any = None,
        countdown: Any = None,
        max_retries: int | None = None,
        **options: Any,
    ) -> Any:
        send = functools.partial(retry, self, args, kwargs, exc, throw, eta, countdown, max_retries, **options)
        if not (_stores_retry(self, max_retries) and _can_store_now(self.backend)):
            return send()
        request = self.request
        reason = Retry(exc=exc, when=eta or countdown)
        # The state must not delay the retry. During an outage, it waits in the broker.
        with no_retries():
            self.backend.mark_as_retry(request.id, exc, _traceback_of(reason), request=request)
        setattr(request, RETRY_STORED, True)
        try:
            return send()
        except Retry:
            raise
        except Exception:
            setattr(request, RETRY_STORED, False)
            _withdraw_retry(self)
            raise

    return store_and_retry


def _stores_retry(task: Task, max_retries: int | None) -> bool:
    """Return whether `Task.retry` will send a message, and Celery would store RETRY afterwards."""
    request = task.request
    if request.called_directly or request.is_eager or not hasattr(request, BEGAN):
        return False
    limit = task.max_retries if max_retries is None else max_retries
    if limit is not None and request.retries >= limit:
        return False
    return not ignores_result(task) or bool(task.store_errors_even_if_ignored)


def _can_store_now(backend: Backend) -> bool:
    """Return False where Django would refuse the write or roll it back: in a coroutine, and in the task's own transaction."""
    model = getattr(backend, "TaskModel", None)
    if model is None:
        return True
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        db = sys.modules["django.db"]
        return not db.connections[db.router.db_for_write(model)].in_atomic_block
    return False


def _traceback_of(reason: Retry) -> str:
    lines = []
    if handled := sys.exception():
        lines += [*traceback.format_exception(handled), "\nDuring handling of the above exception, another exception occurred:\n\n"]
    # The frames of the worker precede those of the task.
    frames = traceback.extract_stack(sys._getframe(2))
    first = max((index for index, frame in enumerate(frames) if frame.name == "trace_task"), default=0)
    lines += ["Traceback (most recent call last):\n", *traceback.format_list(frames[first:]), *traceback.format_exception_only(reason)]
    return "".join(lines)


def _withdraw_retry(task: Task) -> None:
    """Replace the state of a retry that was not sent."""
    request = task.request
    try:
        with no_retries():
            if task.backend._get_task_meta_for(request.id)["status"] == states.RETRY:
                task.backend.store_result(request.id, None, states.PENDING, request=request)
    except Exception as error:
        logger.warning("Cannot remove the RETRY state of task %s[%s]: %s", task.name, request.id, type(error).__name__)
