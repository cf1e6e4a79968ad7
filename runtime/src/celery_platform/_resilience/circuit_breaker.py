"""Circuit breakers for tasks. All workers share a circuit if there is a Redis; otherwise each process has its own."""

from __future__ import annotations

import logging
import math
import random
import time
from collections.abc import Callable
from typing import Any, TypeVar

from celery.exceptions import Ignore, Reject, Retry

from celery_platform._brokers.redis.lua import ASK_CIRCUIT, COUNT_FAILURE, FORGET_FAILURES, Script
from celery_platform._resilience.shared_state import SharedState
from celery_platform.exceptions import TaskDeferred
from celery_platform.settings import Breaker

logger = logging.getLogger("celery_platform.circuits")

Result = TypeVar("Result")

CLOSED, OPEN, HALF_OPEN = "closed", "open", "half-open"


class SharedCircuit:
    """A circuit in Redis, as one run sees it. It is half-open only for the run that Redis has chosen as the trial."""

    state = CLOSED
    #: Consecutive failures, once this run has failed.
    counter = 0

    def __init__(self, store: SharedState, glob: str, breaker: Breaker) -> None:
        self._store, self._breaker = store, breaker
        self._keys = [f"breaker:{glob}:failures", f"breaker:{glob}:open"]
        self._trial = 0
        #: Seconds for which the circuit stays open; 0 if this run may proceed.
        self.remaining: float = 0
        self.remaining, self._trial = self._run(ASK_CIRCUIT) or (0, 0)
        if self._trial:
            self.state = HALF_OPEN

    def _run(self, script: Script) -> Any:
        return self._store.run(script, self._keys, self._breaker.failures, self._breaker.reset, self._trial)

    def increment_counter(self) -> None:
        """Count a failure. The script opens the circuit if necessary."""
        self.counter = self._run(COUNT_FAILURE) or 0

    def reset_counter(self) -> None:
        """Record a success. The script closes the circuit if this run was the trial."""
        self._run(FORGET_FAILURES)


class LocalCircuit:
    """A circuit in the memory of this process."""

    def __init__(self, breaker: Breaker) -> None:
        self._breaker = breaker
        self.state, self.counter = CLOSED, 0
        self._failed_at = -math.inf

    @property
    def remaining(self) -> float:
        """Seconds for which the circuit stays open."""
        return max(0.0, self._failed_at + self._breaker.reset - time.monotonic()) if self.state == OPEN else 0

    def increment_counter(self) -> None:
        """Count a failure."""
        self.counter += 1
        self._failed_at = time.monotonic()

    def reset_counter(self) -> None:
        """Record a success."""
        self.counter = 0


def is_control_flow(error: BaseException) -> bool:
    """Return whether an exception only means that a task is not finished, rather than that the service it uses has failed."""
    return isinstance(error, Ignore | Reject) or (isinstance(error, Retry) and error.exc is None)


def log_state(glob: str, state: str) -> None:
    """Log the new state of a circuit."""
    logger.log(logging.WARNING if state == OPEN else logging.INFO, "The circuit breaker for %s is %s", glob, state)


class CircuitBreaker:
    """The circuit breaker for the tasks that match a pattern."""

    def __init__(self, store: SharedState | None, glob: str, breaker: Breaker) -> None:
        self._store, self._glob, self._breaker = store, glob, breaker
        self._local = LocalCircuit(breaker)

    def call(self, run: Callable[..., Result], *args: Any, **kwargs: Any) -> Result:
        """Run a task and record its outcome.

        Raises:
            TaskDeferred: if the circuit is open.
        """
        circuit = SharedCircuit(self._store, self._glob, self._breaker) if self._store else self._local
        if circuit.remaining:
            jitter = random.uniform(0, self._breaker.reset / 4)  # noqa: S311
            raise TaskDeferred(max(1, math.ceil(circuit.remaining + jitter)), f"the circuit breaker for {self._glob} is open")
        if circuit.state == OPEN:
            self._change(circuit, HALF_OPEN)
        # Read before the run, because other threads change a local circuit.
        is_trial = circuit.state == HALF_OPEN
        try:
            result = run(*args, **kwargs)
        except BaseException as error:
            self._record(circuit, is_trial, failed=not is_control_flow(error))
            raise
        self._record(circuit, is_trial, failed=False)
        return result

    def _record(self, circuit: SharedCircuit | LocalCircuit, is_trial: bool, *, failed: bool) -> None:
        if failed:
            circuit.increment_counter()
            if is_trial or circuit.counter >= self._breaker.failures:
                self._change(circuit, OPEN)
        else:
            circuit.reset_counter()
            if is_trial:
                self._change(circuit, CLOSED)

    def _change(self, circuit: SharedCircuit | LocalCircuit, state: str) -> None:
        circuit.state = state
        log_state(self._glob, state)
