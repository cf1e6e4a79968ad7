"""The states of circuit breakers. All workers share a circuit in Redis (lua/admit.lua); without Redis, each worker has its own."""

from __future__ import annotations

import logging
import mmap
import time
from typing import Any

from celery.exceptions import Ignore, Reject, Retry

from celery_platform.settings import Breaker

logger = logging.getLogger("celery_platform.circuits")

CLOSED, OPEN, HALF_OPEN = "closed", "open", "half-open"
_FAILURES, _OPEN_UNTIL = 0, 1


def circuit_keys(glob: str) -> list[str]:
    """Return the keys of a circuit's consecutive failures and of the time until which it is open, without the key prefix."""
    return [f"breaker:{glob}:failures", f"breaker:{glob}:open"]


def is_control_flow(error: BaseException) -> bool:
    """Return whether an exception only means that a task is not finished, rather than that the service it uses has failed."""
    return isinstance(error, Ignore | Reject) or (isinstance(error, Retry) and error.exc is None)


def log_state(glob: str, state: str) -> None:
    """Log the new state of a circuit."""
    logger.log(logging.WARNING if state == OPEN else logging.INFO, "The circuit breaker for %s is %s", glob, state)


class WorkerCircuit:
    """A circuit in memory that forked processes share. A killed process could keep a lock, so simultaneous failures may count as one."""

    def __init__(self, breaker: Breaker) -> None:
        self._breaker = breaker
        self._state: Any = memoryview(mmap.mmap(-1, 16)).cast("d")

    def _open(self) -> None:
        self._state[_OPEN_UNTIL] = time.monotonic() + self._breaker.reset

    def admit(self, *, take: bool) -> str:
        """Return a verdict of lua/admit.lua. Only with `take` is the trial used up."""
        if self._state[_FAILURES] < self._breaker.failures:
            return "admitted"
        if time.monotonic() < self._state[_OPEN_UNTIL]:
            return "breaker"
        if take:
            self._open()
        return "trial"

    def cancel_trial(self) -> None:
        """Allow another trial at once."""
        self._state[_OPEN_UNTIL] = 0

    def record(self, *, is_trial: bool, failed: bool) -> int:
        """Record a run's outcome, and return the consecutive failures. Only a trial closes an open circuit."""
        if is_trial or self._state[_FAILURES] < self._breaker.failures:
            self._open()
            self._state[_FAILURES] = self._state[_FAILURES] + 1 if failed else 0
        return int(self._state[_FAILURES])
