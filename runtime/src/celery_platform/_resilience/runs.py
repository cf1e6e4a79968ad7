"""Runs an admitted task in the pool: keeps its slot while it runs, and records its outcome for the circuit breaker."""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from celery.app.task import Task
from celery.exceptions import Reject, SoftTimeLimitExceeded

from celery_platform._brokers.redis.lua import COUNT_FAILURE, FORGET_FAILURES
from celery_platform._resilience.capacity import Permit
from celery_platform._resilience.circuit_breaker import CLOSED, OPEN, WorkerCircuit, circuit_keys, is_control_flow, log_state
from celery_platform._resilience.gates import Gate
from celery_platform._resilience.slot_files import SlotDirectory
from celery_platform._resilience.slot_store import TIMEOUT, Holder, SlotStore
from celery_platform.exceptions import SlotsUnavailable
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.shared_store")

#: The field of a request in which the main process passes a permit to the pool.
TICKET = "celery_platform_ticket"
#: The most Redis connections that the tasks of one process use for their limits.
MAX_CONNECTIONS = 8


def ticket_for(permit: Permit) -> tuple[bool, tuple[Any, ...]]:
    """Return the part of a permit that the pool needs."""
    return permit.is_trial, tuple(permit.holder or ())


class Runs:
    """The pool's side of a worker's limits. It is thread-safe, and an error of Redis never fails a task."""

    def __init__(self, settings: Settings, directory: SlotDirectory | None, circuits: Mapping[str, WorkerCircuit]) -> None:
        self._settings, self._directory, self._circuits = settings, directory, circuits
        self._store = SlotStore(settings) if settings.redis_store else None
        self._connections = threading.BoundedSemaphore(MAX_CONNECTIONS)
        self._skip_until = -math.inf

    def call(self, task: Task, gate: Gate, run: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Run a task's body. Raises Reject if the task was not admitted or has lost its slot."""
        request = task.request
        # A header is normally in both places, but tracing tools may replace `request.headers` with their own.
        (request.headers or {}).pop(TICKET, None)
        with ExitStack() as stack:
            try:
                stack.enter_context(self.running(gate, vars(request).pop(TICKET), request.id))
            except (KeyError, FileNotFoundError) as error:
                # An acknowledged message cannot be requeued, so it becomes a dead letter.
                raise Reject("The task's admission is no longer valid", requeue=bool(task.acks_late)) from error
            return run(*args, **kwargs)

    @contextmanager
    def running(self, gate: Gate, ticket: tuple[bool, tuple[Any, ...]], id: str) -> Iterator[None]:
        """Use a ticket until the block ends. An exception counts as a failure. Raises FileNotFoundError if the slot is lost."""
        with ExitStack() as stack:
            if gate.concurrency and self._directory:
                self._take_over(stack, self._directory, gate.concurrency, Holder(*ticket[1]), id)
            failed = False
            try:
                yield
            except BaseException as error:
                failed = not is_control_flow(error)
                raise
            finally:
                # Before the slot is free, so that the next task sees an open circuit.
                if gate.breaker:
                    self._record(gate.breaker, is_trial=ticket[0], failed=failed)

    def _take_over(self, stack: ExitStack, directory: SlotDirectory, limit: str, holder: Holder, id: str) -> None:
        # Runs after the file is unlocked, so that the keeper releases the slot if this fails.
        stack.callback(self._use_redis, lambda store: store.release(limit, [holder.encode()]))
        try:
            stack.enter_context(directory.take_over(limit, holder, id))
        except FileNotFoundError:
            raise
        except OSError as error:
            logger.debug("The main process keeps the slot of task %s: %s", id, error)

    def _record(self, glob: str, *, is_trial: bool, failed: bool) -> None:
        breaker = self._settings.breakers[glob]
        if glob in self._circuits:
            failures = self._circuits[glob].record(is_trial=is_trial, failed=failed)
        else:
            script, keys = COUNT_FAILURE if failed else FORGET_FAILURES, [self._settings.key_prefix + key for key in circuit_keys(glob)]
            failures = self._use_redis(lambda store: store.run(script, keys, breaker.failures, breaker.reset, int(is_trial)))
        if is_trial or (failed and failures == breaker.failures):
            log_state(glob, OPEN if failed else CLOSED)

    def _use_redis(self, call: Callable[[SlotStore], Any]) -> Any:
        """Return the result of a call, or None after an error. After a timeout, skip Redis, so that not every task waits for one."""
        with suppress(SoftTimeLimitExceeded), self._connections:
            if self._store and (started := time.monotonic()) >= self._skip_until:
                try:
                    return call(self._store)
                except SlotsUnavailable as error:
                    self._skip_until = time.monotonic() + 2 * min(TIMEOUT, time.monotonic() - started)
                    logger.debug("Cannot record the end of a limited task: %s", error)
        return None
