"""Keeps an outage of the result backend from replacing the outcome of a run.

Celery reports every run whose state cannot be stored as failed with the backend's error, even if the task returned or has already sent its
retry. If that failure cannot be stored either, the error escapes the tracer, and the threads pool never settles the message.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from celery import Celery, states
from celery.backends.base import Backend
from celery.exceptions import BackendError, BackendStoreError, SoftTimeLimitExceeded
from redis import RedisError

from celery_platform._compat import extensions
from celery_platform._results import deferred
from celery_platform._results.retries import has_lost_database
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.deliveries")


def install(app: Celery, settings: Settings) -> None:
    """Extend the result backends of this process."""
    extensions.add("backend", _TolerantBackend)


class _TolerantBackend(Backend):
    always_retry: bool

    def _is_outage(self, error: Exception) -> bool:
        # The soft time limit may interrupt the retries of retries.py.
        is_known = isinstance(error, BackendError | RedisError | SoftTimeLimitExceeded)
        return is_known or has_lost_database(self, error) or bool(self.exception_safe_to_retry(error))

    def mark_as_done(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        try:
            return super().mark_as_done(task_id, *args, **kwargs)
        except Exception as error:
            if not self._is_outage(error):
                raise
            text = f"The task finished, but its result was not stored: {error!r}"
            raise BackendStoreError(text, state=states.SUCCESS, task_id=task_id) from error

    def mark_as_failure(self, task_id: str, exc: BaseException, *args: Any, **kwargs: Any) -> Any:
        retries = self.always_retry
        # The retries are used up. During a second round, the hard time limit could kill a task that has finished.
        self.always_retry = retries and not (isinstance(exc, BackendStoreError) and exc.state == states.SUCCESS)
        try:
            with self._logging_outage(task_id, states.FAILURE, kwargs):
                return super().mark_as_failure(task_id, exc, *args, **kwargs)
        finally:
            self.always_retry = retries

    def mark_as_retry(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        with self._logging_outage(task_id, states.RETRY, kwargs):
            return super().mark_as_retry(task_id, *args, **kwargs)

    def mark_as_revoked(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        with self._logging_outage(task_id, states.REVOKED, kwargs):
            return super().mark_as_revoked(task_id, *args, **kwargs)

    @contextmanager
    def _logging_outage(self, task_id: str, state: str, options: dict[str, Any]) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            # Callers other than a run, such as commands and deferred.py, must learn that nothing was stored.
            is_run = getattr(options.get("request"), "hostname", None) and not deferred.is_main_process_write()
            if not is_run or not self._is_outage(error):
                raise
            logger.error("Cannot store the %s state of task %.200r: %s: %s", state, task_id, type(error).__name__, error)
