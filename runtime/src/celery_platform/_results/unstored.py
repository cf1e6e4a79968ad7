"""Keeps an error of the result backend from replacing the outcome of a run.

Celery reports every run whose state cannot be stored as failed with the backend's error, even if the task returned or has already sent its
retry. If that failure cannot be stored either, the error escapes the tracer, and the threads pool never settles the message.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from typing import Any

from celery import states
from celery.backends.base import Backend
from celery.exceptions import BackendError, BackendStoreError, SoftTimeLimitExceeded
from kombu.exceptions import EncodeError
from redis import RedisError

from celery_platform._compat import extensions
from celery_platform._core import task_signals
from celery_platform._results import deferred
from celery_platform._results.retries import has_lost_database, no_retries

logger = logging.getLogger("celery_platform.deliveries")


def install() -> None:
    """Extend the result backends of this process."""
    extensions.add("backend", _TolerantBackend)


def _is_run(request: object) -> bool:
    """Return whether a worker's tracer is storing a state. Other callers, such as commands and deferred.py, must get the error."""
    return bool(getattr(request, "hostname", None)) and not getattr(request, "is_eager", False) and not deferred.is_main_process_write()


class _TolerantBackend(Backend):
    def _is_outage(self, error: Exception) -> bool:
        # The soft time limit may interrupt the retries of retries.py.
        is_known = isinstance(error, BackendError | RedisError | SoftTimeLimitExceeded)
        return is_known or has_lost_database(self, error) or bool(self.exception_safe_to_retry(error))

    @task_signals.propagating
    def store_result(self, task_id: str, result: Any, state: str, traceback: Any = None, request: Any = None, **options: Any) -> Any:
        try:
            return super().store_result(task_id, result, state, traceback, request=request, **options)
        except Exception as error:
            if state == states.STARTED and _is_run(request) and not isinstance(error, SoftTimeLimitExceeded):
                # With `task_track_started`, Celery would fail the task without running it.
                logger.warning("Cannot store the STARTED state of task %.200r. Running it anyway: %s", task_id, type(error).__name__)
                return result
            if state not in states.EXCEPTION_STATES or not isinstance(result, BaseException) or self._is_outage(error):
                raise
            # The backend refuses the content, such as a NUL in PostgreSQL. Clients, chords and errbacks still wait for the state.
            for exception in (result, BackendStoreError(f"The task's {type(result).__name__} could not be stored")):
                with suppress(Exception):
                    stored = super().store_result(task_id, exception, state, None, request=request, **options)
                    logger.warning("Stored the %s state of task %.200r without its details: %s", state, task_id, type(error).__name__)
                    return stored
            raise

    def mark_as_done(self, task_id: str, result: Any, request: Any = None, *args: Any, **kwargs: Any) -> Any:
        try:
            return super().mark_as_done(task_id, result, request, *args, **kwargs)
        except Exception as error:
            # A value that cannot be serialized is an error of the task.
            if isinstance(error, EncodeError) or not _is_run(request):
                raise
            text = f"The task finished, but its result was not stored: {type(error).__name__}: {error}"
            raise BackendStoreError(text, state=states.SUCCESS, task_id=task_id) from error

    def mark_as_failure(self, task_id: str, exc: BaseException, *args: Any, **kwargs: Any) -> Any:
        # The retries are used up. During a second round, the hard time limit could kill a task that has finished.
        has_finished = isinstance(exc, BackendStoreError) and exc.state == states.SUCCESS
        with no_retries() if has_finished else nullcontext(), self._logging_errors(task_id, states.FAILURE, kwargs):
            return super().mark_as_failure(task_id, exc, *args, **kwargs)

    def mark_as_retry(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        with self._logging_errors(task_id, states.RETRY, kwargs):
            return super().mark_as_retry(task_id, *args, **kwargs)

    def mark_as_revoked(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        with self._logging_errors(task_id, states.REVOKED, kwargs):
            return super().mark_as_revoked(task_id, *args, **kwargs)

    @contextmanager
    def _logging_errors(self, task_id: str, state: str, options: dict[str, Any]) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            if not _is_run(options.get("request")):
                raise
            # Before Celery 5.7, any other error may be an errback's.
            traced = not self._is_outage(error)
            logger.error("Cannot store the %s state of task %.200r: %s: %s", state, task_id, type(error).__name__, error, exc_info=traced)
