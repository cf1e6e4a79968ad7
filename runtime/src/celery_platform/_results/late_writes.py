"""Keeps a state that is stored late, after an outage of the result backend, from replacing a newer state.

In the meantime, another process may have run the task's retry, or a second message with its ID. Celery's Redis backend protects only a
success, and django-celery-results protects nothing. The stored state is read just before the write, so the check is not atomic.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import AbstractContextManager
from contextvars import ContextVar
from datetime import UTC, datetime
from typing import Any

from celery import states

from celery_platform._compat import extensions
from celery_platform._core.context import assigned

#: Seconds by which another host's clock may be ahead. A stored date beyond that is in an unknown time zone, and proves nothing.
MAX_CLOCK_SKEW = 60
#: The Unix time at which the current write was due, if it is late.
_due: ContextVar[float | None] = ContextVar("late_write_due", default=None)


def install() -> None:
    """Extend the result backends of this process."""
    extensions.add("backend", _OrderedBackend)


def due_at(moment: float) -> AbstractContextManager[None]:
    """Treat the states that the block stores as those of an earlier moment, in Unix time."""
    return assigned(_due, moment)


class _OrderedBackend(extensions.Wrapper):
    def store_result(self, *args: Any, **kwargs: Any) -> Any:
        # Celery retries `_store_result` within this call, so a failed attempt marks only this write as late.
        token = _due.set(_due.get())
        try:
            return super().store_result(*args, **kwargs)
        finally:
            _due.reset(token)

    def _store_result(self, task_id: str, result: Any, state: str, *args: Any, **kwargs: Any) -> Any:
        due, now = _due.get(), time.time()
        if due and state in states.EXCEPTION_STATES and self._is_superseded(task_id, state, due, kwargs.get("request")):
            return result
        try:
            return super()._store_result(task_id, result, state, *args, **kwargs)
        except Exception:
            _due.set(due or now)
            raise

    def _is_superseded(self, task_id: str, state: str, due: float, request: object) -> bool:
        stored = self._get_task_meta_for(task_id)
        if stored["status"] == states.SUCCESS or (state == states.RETRY and stored["status"] in states.READY_STATES):
            return True
        if stored["status"] == states.RETRY and state != states.RETRY and getattr(request, "retries", None) != 0:
            # It may be the previous attempt's, and have been stored late too. No later run would replace it.
            return False
        return stored["status"] != states.PENDING and due < self._stored_at(stored) <= time.time() + MAX_CLOCK_SKEW

    def _stored_at(self, stored: Mapping[str, Any]) -> float:
        """Return the Unix time of a stored state, or 0 if the backend has none."""
        date = stored.get("date_done")
        if not date:
            return 0
        moment: datetime = datetime.fromisoformat(date) if isinstance(date, str) else date
        # Django's naive dates are in local time, and Celery's are in UTC.
        return (moment if moment.tzinfo or hasattr(self, "TaskModel") else moment.replace(tzinfo=UTC)).timestamp()
