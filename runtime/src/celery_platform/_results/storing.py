"""Stores the outcomes of a worker's tasks in order, and keeps them in the broker while the result backend is unavailable.

An outcome is a state together with its consequences: the count of a chord, and the calls of errbacks. On plain Celery, an error of the
backend replaces a run's outcome, skips these consequences, and can end the main process or leave the message unacknowledged.

If the broker is unavailable too, a run waits for either. Its message stays unacknowledged meanwhile. The main process, which stores the
outcomes of expired, revoked, killed and unknown tasks, cannot wait; it cannot settle their messages either, so they are delivered again.
"""

from __future__ import annotations

import logging
import os
import sys
import time
from contextlib import nullcontext, suppress
from contextvars import ContextVar
from typing import Any

from celery import Celery, Task, signals, states
from celery._state import get_current_task
from celery.backends.base import Backend
from celery.exceptions import BackendStoreError, SoftTimeLimitExceeded
from kombu.exceptions import EncodeError

from celery_platform._compat import extensions
from celery_platform._core import patching
from celery_platform._core.constants import PING, STORE_OUTCOME
from celery_platform._core.context import assigned
from celery_platform._results import ordering
from celery_platform._results.postponed import Outcome
from celery_platform._results.retries import close_django_connections, has_lost_database, is_outage, no_retries

logger = logging.getLogger("celery_platform.deliveries")

#: Seconds after which an outcome stops waiting for the result backend, and becomes a dead letter.
MAX_WAIT = 86400
#: Seconds between two attempts while both the result backend and the broker are unavailable.
RETRY_INTERVAL = 1
METHODS = {
    states.SUCCESS: "mark_as_done",
    states.FAILURE: "mark_as_failure",
    states.RETRY: "mark_as_retry",
    states.REVOKED: "mark_as_revoked",
}

_main_pid: int | None = None
#: Whether an outcome is being stored. The failure of a chord's body, for example, is a part of it.
_is_storing = ContextVar("is_storing_outcome", default=False)


def install(app: Celery) -> None:
    """Extend the result backends of this process, and register the task that stores postponed outcomes.

    Raises:
        UnsupportedVersion: if Celery lacks a method that is overridden here.
    """
    patching.require(Backend, "_sleep")
    extensions.add("backend", _StoringBackend)
    signals.worker_init.connect(_claim_process, weak=False)

    # The application's own base class could have side effects. Celery's decorator is untyped.
    @app.task(base=Task, name=STORE_OUTCOME, shared=False, ignore_result=True, acks_late=True, track_started=False)  # type: ignore[untyped-decorator]
    def store_outcome(document: dict[str, Any]) -> None:
        task = app.tasks.get((document["request"] or {}).get("task"))
        backend = task.backend if task else app.backend
        outcome = Outcome.received(backend, document)
        with no_retries():
            backend._store_or_postpone(outcome)


def _claim_process(**_: object) -> None:
    global _main_pid
    _main_pid = os.getpid()


def is_main_process() -> bool:
    """Return whether the caller is a worker's main process, outside any run. Pools other than prefork run their tasks in it."""
    return _main_pid == os.getpid() and get_current_task() is None


def is_run(request: object) -> bool:
    """Return whether a worker's tracer is storing a state. Other callers, such as commands, must get the backend's errors."""
    return bool(getattr(request, "hostname", None)) and not getattr(request, "is_eager", False) and not is_main_process()


class _StoringBackend(extensions.Wrapper):
    #: Until when the main process postpones outcomes without an attempt (time.monotonic).
    _unavailable_until = 0.0

    def mark_as_done(self, task_id: str, result: Any, request: Any = None, store_result: bool = True, **options: Any) -> Any:
        if _is_storing.get() or not is_run(request):
            return super().mark_as_done(task_id, result, request, store_result, **options)
        try:
            return self._store_or_postpone(Outcome(states.SUCCESS, task_id, result, request, {"store_result": store_result, **options}))
        except EncodeError:
            # A value that cannot be serialized is an error of the task.
            raise
        except Exception as error:
            text = f"The task finished, but its result was not stored: {type(error).__name__}: {error}"
            raise BackendStoreError(text, state=states.SUCCESS, task_id=task_id) from error

    def mark_as_failure(self, task_id: str, exc: Any, traceback: Any = None, request: Any = None, *args: Any, **options: Any) -> Any:
        options |= dict(zip(("store_result", "call_errbacks", "state"), args, strict=False))
        # The retries are used up. During a second round, the hard time limit could kill a task that has finished.
        has_finished = isinstance(exc, BackendStoreError) and exc.state == states.SUCCESS
        with no_retries() if has_finished else nullcontext():
            return self._store_or_log(Outcome.of(states.FAILURE, task_id, exc, request, traceback=traceback, **options))

    def mark_as_retry(self, task_id: str, exc: Any, traceback: Any = None, request: Any = None, *args: Any, **options: Any) -> Any:
        if getattr(request, ordering.RETRY_STORED, False):
            return None
        options |= dict(zip(("store_result", "state"), args, strict=False))
        return self._store_or_log(Outcome.of(states.RETRY, task_id, exc, request, traceback=traceback, **options))

    def mark_as_revoked(self, task_id: str, reason: Any = "", request: Any = None, *args: Any, **options: Any) -> Any:
        options |= dict(zip(("store_result", "state"), args, strict=False))
        return self._store_or_log(Outcome.of(states.REVOKED, task_id, reason, request, **options))

    def _store_or_log(self, outcome: Outcome) -> Any:
        if _is_storing.get() or not (is_main_process() or is_run(outcome.request)):
            return self._mark_outcome(outcome, outcome.options)
        try:
            return self._store_or_postpone(outcome)
        except Exception as error:
            text = "Cannot store the %s state of task %.200r: %s: %s"
            logger.error(text, outcome.state, outcome.task_id, type(error).__name__, error, exc_info=not is_outage(self, error))
            if is_main_process():
                # Nothing else closes the connections of the main process.
                close_django_connections()
            return None

    def _store_or_postpone(self, outcome: Outcome) -> None:
        """Store an outcome, or leave it in the broker. Raises the backend's error if it is no outage, or if the broker refuses too."""
        while True:
            error = self._attempt_outcome(outcome)
            if error is None:
                return
            is_test = getattr(outcome.request, "task", None) == PING
            if is_test or time.time() - outcome.due > MAX_WAIT:
                raise error
            try:
                outcome.postpone(self)
            except Exception as refusal:
                if is_main_process() or outcome.state == states.RETRY or not is_outage(self, refusal):
                    raise error from None
                logger.warning("Task %.200r waits for the result backend or the broker to store its outcome", outcome.task_id)
                with suppress(SoftTimeLimitExceeded):
                    time.sleep(RETRY_INTERVAL)
                continue
            if not outcome.is_late:
                logger.warning("The %s state of task %.200r waits in the broker: %s", outcome.state, outcome.task_id, error)
            return

    def _attempt_outcome(self, outcome: Outcome) -> Exception | None:
        """Store an outcome. Return the error of an outage, and raise any other."""
        if not is_main_process():
            return self._store_in_order(outcome)
        started = time.monotonic()
        if started < self._unavailable_until:
            return ConnectionError("The result backend is unavailable")
        # The first attempt may only reveal that the connection is from before a restart.
        error = self._store_in_order(outcome) and self._store_in_order(outcome)
        if error:
            # A connection timeout blocks the event loop, which must keep most of its time.
            now = time.monotonic()
            self._unavailable_until = now + max(RETRY_INTERVAL, 3 * (now - started))
        return error

    def _store_in_order(self, outcome: Outcome) -> Exception | None:
        options = outcome.options
        try:
            with assigned(_is_storing, True):
                if outcome.state != states.SUCCESS and options.get("store_result", True):
                    due = outcome.due if outcome.is_late else None
                    later = ordering.later_state(self, outcome.task_id, outcome.state, outcome.since, due)
                    if later == states.SUCCESS or (later and outcome.state == states.RETRY):
                        return None
                    if later:
                        # The chord and the errbacks still need the outcome.
                        options = options | {"store_result": False}
                self._mark_outcome(outcome, options)
        except Exception as error:
            if not is_outage(self, error):
                raise
            return error
        return None

    def _mark_outcome(self, outcome: Outcome, options: dict[str, Any]) -> Any:
        mark = getattr(super(), METHODS[outcome.state])
        return mark(outcome.task_id, outcome.value, request=outcome.request, **options)

    def _sleep(self, amount: float) -> None:
        # Celery calls this between its own retries. They are on if the application asks for them, and in the solo pool.
        error = sys.exception()
        if is_main_process() and isinstance(error, Exception) and is_outage(self, error):
            raise error
        super()._sleep(amount)

    def _get_task_meta_for(self, *args: Any, **kwargs: Any) -> Any:
        # The main process reads a state before it revokes a task or gives up on it. Its connection may be from before a restart.
        try:
            return super()._get_task_meta_for(*args, **kwargs)
        except Exception as error:
            if not (is_main_process() and has_lost_database(self, error)):
                raise
        return super()._get_task_meta_for(*args, **kwargs)
