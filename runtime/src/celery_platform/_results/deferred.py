"""Keeps the worker's main process running when it cannot store a state, and stores the state once the result database is back.

The main process stores the states that no run can store: of tasks that were skipped, expired, revoked, killed or unknown. Celery lets
an error of such a write end the worker or leave the message unacknowledged, and never reopens this process's Django connection. Waiting
for the database would block the event loop, so the message is settled and the write waits in memory.
"""

from __future__ import annotations

import logging
import math
import os
import sys
import time
import traceback
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any

from celery import Celery, bootsteps, signals, states
from celery._state import get_current_task
from celery.backends.base import Backend

from celery_platform._compat import extensions
from celery_platform._core import patching
from celery_platform._results import late_writes
from celery_platform._results.retries import close_django_connections, has_lost_database, is_read_only

if TYPE_CHECKING:
    from celery.worker.consumer import Consumer
    from kombu.asynchronous.timer import Entry

logger = logging.getLogger("celery_platform.deliveries")

#: The most deferred writes. Each keeps its task's arguments in memory.
MAX_DEFERRED = 10_000
#: The fewest seconds between two attempts to reach the database.
RETRY_INTERVAL = 1
#: Seconds between two batches of deferred writes, and the seconds after which a batch ends.
TICK, SLICE = 0.25, 0.1
#: Attempts of a write while the database answers reads and is not read-only. The error may come from an errback that uses another database.
MAX_ATTEMPTS = 3


@dataclass
class _Write:
    backend: Backend
    task_id: str
    state: str
    store: Callable[[], object]
    attempts: int = 0
    due: float = field(default_factory=time.time)

    def repeat(self) -> None:
        """Make the write late. If another run of the task has succeeded in the meantime, its chord and errbacks are left alone too."""
        if self.backend._get_task_meta_for(self.task_id)["status"] == states.SUCCESS:
            return
        try:
            with late_writes.due_at(self.due):
                self.store()
        except Exception as error:
            in_errback = any(frame.f_code.co_name == "_call_task_errbacks" for frame, _ in traceback.walk_tb(error.__traceback__))
            if in_errback or not is_read_only(error):
                self.attempts += 1
            raise

    def log_loss(self, cause: object, exc_info: bool = False) -> None:
        logger.error("Cannot store the %s state of task %.200r: %s", self.state, self.task_id, cause, exc_info=exc_info)


class _Writer:
    """The writes of the main process. Any thread may submit a write."""

    def __init__(self) -> None:
        self._pid: int | None = None
        self._deferred: deque[_Write] = deque()
        #: When to try the database again (time.monotonic), by backend class. A task may have its own backend.
        self._retry_at: dict[type, float] = {}

    def claim_process(self, **_: object) -> None:
        self._pid = os.getpid()

    def is_responsible(self) -> bool:
        """Return whether the caller is the main process, outside any run. Pools other than prefork run their tasks in it."""
        return self._pid == os.getpid() and get_current_task() is None

    def submit(self, write: _Write) -> None:
        """Store a state now, or defer it if the database is unavailable. Errors are logged."""
        # The first attempt may only reveal that the connection is from before a restart.
        if self._is_due(write) and (self._attempt(write, write.store) or self._attempt(write, write.store, backs_off=True)):
            return
        if len(self._deferred) >= MAX_DEFERRED:
            write.log_loss(f"{MAX_DEFERRED} states are already waiting for the result database")
            return
        if not self._deferred:
            logger.warning("The result database is unavailable. The worker will store the states of discarded and killed tasks later")
        self._deferred.append(write)

    def flush(self, seconds: float = SLICE) -> None:
        """Store deferred states until the time is up or the database fails."""
        deadline = time.monotonic() + seconds
        while self._deferred and time.monotonic() < deadline and self._is_due(write := self._deferred[0]):
            if not self._attempt(write, write.repeat, backs_off=True):
                if write.attempts < MAX_ATTEMPTS:
                    return
                write.log_loss(f"it failed {write.attempts} times although the result database was available")
            self._deferred.popleft()
            if not self._deferred:
                logger.info("No more states are waiting for the result database")

    def close(self, **_: object) -> None:
        """Make a last attempt, and log the states that are lost."""
        if self.is_responsible():
            self._retry_at.clear()
            self.flush(math.inf)
            while self._deferred:
                self._deferred.popleft().log_loss("the worker is stopping, and the result database is unavailable")

    def _is_due(self, write: _Write) -> bool:
        return time.monotonic() >= self._retry_at.get(type(write.backend), -math.inf)

    def _attempt(self, write: _Write, store: Callable[[], object], backs_off: bool = False) -> bool:
        """Return False if the database is unavailable. Any other error is final."""
        started = time.monotonic()
        try:
            store()
        except Exception as error:
            if not has_lost_database(write.backend, error):
                write.log_loss(f"{type(error).__name__}: {error}", exc_info=True)
                # Nothing else closes the connections of the main process.
                close_django_connections()
                return True
            if backs_off:
                # A connection timeout blocks the event loop, which must keep most of its time.
                self._retry_at[type(write.backend)] = (now := time.monotonic()) + max(RETRY_INTERVAL, 3 * (now - started))
            return False
        return True


_writer = _Writer()
is_main_process_write = _writer.is_responsible


class _DeferringBackend(extensions.Wrapper):
    def mark_as_failure(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        return self._store_or_defer(task_id, states.FAILURE, partial(super().mark_as_failure, task_id, *args, **kwargs))

    def mark_as_retry(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        return self._store_or_defer(task_id, states.RETRY, partial(super().mark_as_retry, task_id, *args, **kwargs))

    def mark_as_revoked(self, task_id: str, *args: Any, **kwargs: Any) -> Any:
        return self._store_or_defer(task_id, states.REVOKED, partial(super().mark_as_revoked, task_id, *args, **kwargs))

    def _store_or_defer(self, task_id: str, state: str, store: Callable[[], object]) -> Any:
        return _writer.submit(_Write(self, task_id, state, store)) if _writer.is_responsible() else store()

    def _sleep(self, amount: float) -> None:
        # Celery calls this between its own retries. They are on if the application asks for them, and in the solo pool.
        if _writer.is_responsible() and isinstance(error := sys.exception(), Exception) and has_lost_database(self, error):
            raise error
        super()._sleep(amount)

    def _get_task_meta_for(self, *args: Any, **kwargs: Any) -> Any:
        # The main process reads a state before it revokes a task or gives up on it.
        try:
            return super()._get_task_meta_for(*args, **kwargs)
        except Exception as error:
            if not (_writer.is_responsible() and has_lost_database(self, error)):
                raise
        return super()._get_task_meta_for(*args, **kwargs)


class _Flush(bootsteps.StartStopStep):
    """A step of the consumer, because Celery clears the timer when it loses the broker."""

    _ticks: Entry | None = None

    def start(self, consumer: Consumer) -> None:
        self._ticks = consumer.timer.call_repeatedly(TICK, _writer.flush)

    def stop(self, consumer: Consumer) -> None:
        if self._ticks:
            self._ticks.cancel()


def install(app: Celery) -> None:
    """Make the worker of this process defer the states that its main process cannot store.

    Raises:
        UnsupportedVersion: if Celery lacks a method that is overridden here.
    """
    patching.require(Backend, "_sleep")
    extensions.add("backend", _DeferringBackend)
    app.steps["consumer"].add(_Flush)
    signals.worker_init.connect(_writer.claim_process, weak=False)
    signals.worker_shutdown.connect(_writer.close, weak=False)
