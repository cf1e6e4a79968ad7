"""Circuit breakers of tasks, which all workers share."""

from __future__ import annotations

import logging
import math
import random
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import pybreaker
from celery.exceptions import Ignore, Reject, Retry

from celery_platform.lua import ASK_CIRCUIT, COUNT_FAILURE, FORGET_FAILURES, Script
from celery_platform.settings import Breaker
from celery_platform.shared_store import PutOff, Store

logger = logging.getLogger(__name__)


class SharedCircuit(pybreaker.CircuitBreakerStorage):
    """A circuit in Redis as one run sees it. Only the one trial sees it half open.

    pybreaker's own storage in Redis lets all runs through a half-open circuit, and needs SETNX, which the ACL forbids.
    """

    state = pybreaker.STATE_CLOSED
    counter = 0
    success_counter = 0
    opened_at: datetime | None = None

    def __init__(self, store: Store, glob: str, breaker: Breaker) -> None:
        super().__init__("redis")
        self._store, self._breaker = store, breaker
        self._keys = [f"breaker:{glob}:failures", f"breaker:{glob}:open"]
        self._trial = 0
        #: Seconds for which the circuit stays open; 0 if this run may go ahead.
        self.remaining: float = 0
        self.remaining, self._trial = self._run(ASK_CIRCUIT) or (0, 0)
        if self._trial:
            self.state = pybreaker.STATE_HALF_OPEN

    def _run(self, script: Script) -> Any:
        return self._store.run(script, self._keys, self._breaker.failures, self._breaker.reset, self._trial)

    def increment_counter(self) -> None:
        """Count a failure."""
        self.counter = self._run(COUNT_FAILURE) or 0

    def reset_counter(self) -> None:
        """Note a success."""
        self._run(FORGET_FAILURES)

    def increment_success_counter(self) -> None:
        """Count the trial's success, which is enough."""
        self.success_counter += 1


class LocalCircuit(pybreaker.CircuitMemoryStorage):
    """A circuit of this process alone."""

    def __init__(self, breaker: Breaker) -> None:
        super().__init__(pybreaker.STATE_CLOSED)
        self._breaker = breaker

    @property
    def remaining(self) -> float:
        """Seconds for which the circuit stays open."""
        if self.state != pybreaker.STATE_OPEN or self.opened_at is None:
            return 0
        return max(0.0, self._breaker.reset - (datetime.now(UTC) - self.opened_at).total_seconds())


class Changes(pybreaker.CircuitBreakerListener):
    """Logs what a run does to its circuit."""

    def state_change(self, cb: pybreaker.CircuitBreaker, old_state: Any, new_state: Any) -> None:
        """Log that the circuit opens or closes."""
        level = logging.WARNING if new_state.name == pybreaker.STATE_OPEN else logging.INFO
        logger.log(level, "The circuit breaker for %s is %s", cb.name, new_state.name)


def is_no_failure(error: BaseException) -> bool:
    """Tell whether a task left with an exception that says nothing against the service behind it: it is just not done."""
    return isinstance(error, Ignore | Reject) or (isinstance(error, Retry) and error.exc is None)


class CircuitBreaker:
    """The circuit breaker of a glob."""

    def __init__(self, store: Store | None, glob: str, breaker: Breaker) -> None:
        self._store, self._glob, self._breaker = store, glob, breaker
        self._local = LocalCircuit(breaker)

    def call(self, run: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Run a task and note how it ends.

        Raises:
            PutOff: if the circuit is open.
        """
        circuit = SharedCircuit(self._store, self._glob, self._breaker) if self._store else self._local
        if circuit.remaining:
            # Not all at the same moment.
            wait = circuit.remaining + random.uniform(0, self._breaker.reset / 4)  # noqa: S311
            raise PutOff(max(1, math.ceil(wait)), f"the circuit breaker for {self._glob} is open")
        # One for each run: pybreaker holds a lock while it calls, and threads would wait for each other's tasks.
        breaker = pybreaker.CircuitBreaker(
            fail_max=self._breaker.failures,
            reset_timeout=self._breaker.reset,
            exclude=[is_no_failure],
            listeners=[Changes()],
            state_storage=circuit,
            name=self._glob,
            throw_new_error_on_trip=False,
        )
        return breaker.call(run, *args, **kwargs)
