"""Keeps the prefork pool from forgetting a task that it has already sent to a process."""

from __future__ import annotations

from celery import Celery
from celery.concurrency import asynpool

from celery_platform._compat import extensions
from celery_platform._core import patching
from celery_platform.settings import Settings


def install(app: Celery, settings: Settings) -> None:
    """Add `KeepDispatched` to the prefork pools of this process.

    Raises:
        UnsupportedVersion: if Celery lacks the method that is overridden here.
    """
    patching.require(asynpool.AsynPool, "flush")
    extensions.add("process_pool", KeepDispatched)


class KeepDispatched(asynpool.AsynPool):
    """Waits for the result of every task that a process has received.

    A stopping worker discards the tasks whose start it has not read yet. Their processes run them anyway, but their messages are
    requeued, so they run twice. Can be removed when `flush` in celery/concurrency/asynpool.py (5.7.0) keeps the jobs that were written.
    """

    def flush(self) -> None:
        """Discard the tasks that no process has received."""
        dispatched = {id: job for id, job in self._cache.items() if job._write_to is not None}
        super().flush()
        self._cache.update({id: job for id, job in dispatched.items() if not job.ready() and job._write_to in self._pool})
