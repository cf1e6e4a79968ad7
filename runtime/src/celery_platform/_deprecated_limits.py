"""The limit classes that versions 0.1.0 and 0.2.0 exported. `_moved.py` provides them to programs; workers do not use them."""

from __future__ import annotations

import functools
import logging
import math
import random
import time
from collections.abc import Callable
from typing import Any, TypeVar

import redis
from celery.app.task import Task

from celery_platform._brokers import connections
from celery_platform._brokers.redis.lua import COUNT_FAILURE, FORGET_FAILURES, Script
from celery_platform._compat import tracer
from celery_platform._resilience.circuit_breaker import CLOSED, HALF_OPEN, OPEN, circuit_keys, is_control_flow, log_state
from celery_platform._resilience.gates import interval_of
from celery_platform._resilience.retries import TURN_HEADER, Retries, run_with_retries
from celery_platform.exceptions import TaskDeferred
from celery_platform.settings import Breaker, Settings

logger = logging.getLogger("celery_platform.shared_store")

Result = TypeVar("Result")

ASK_CIRCUIT, TAKE_TURN = Script("ask_circuit"), Script("take_turn")
#: Seconds by which runs may be ahead of their rate, and seconds ahead for which turns are reserved.
SLACK, HORIZON = 1, 300
#: Seconds to wait for a reply, and seconds to skip Redis after an error, so that not every task waits for the timeout.
TIMEOUT, RECOVERY = 0.5, 5


class SharedState:
    """Runs the scripts of circuit breakers and rate limits, and tolerates an unavailable Redis."""

    def __init__(self, client: redis.Redis, prefix: str) -> None:
        self._client, self._prefix = client, prefix
        self._suspended_until = 0.0

    def run(self, script: Script, keys: list[str], *arguments: object) -> Any:
        """Return a script's result, or None while Redis is unavailable. Never raises a Redis error."""
        if time.monotonic() < self._suspended_until:
            return None
        try:
            result = script.run(self._client, [self._prefix + key for key in keys], *map(str, arguments))
        except (redis.exceptions.RedisError, OSError) as error:
            if not self._suspended_until:
                logger.warning(
                    "Circuit breakers and rate limits are suspended while Redis is unavailable: %s: %s", type(error).__name__, error
                )
            self._suspended_until = time.monotonic() + RECOVERY
            return None
        if self._suspended_until:
            self._suspended_until = 0.0
            logger.info("Circuit breakers and rate limits are active again")
        return result


def shared_state_for(settings: Settings) -> SharedState | None:
    """Return the store that workers share, or None if neither the broker nor the result backend is Redis."""
    if settings.redis_store is None:
        return None
    return SharedState(connections.state_client(settings, *settings.redis_store, TIMEOUT), settings.key_prefix)


class SharedCircuit:
    """A circuit in Redis, as one run sees it. It is half-open only for the run that Redis has chosen as the trial."""

    state = CLOSED
    #: Consecutive failures, once this run has failed.
    counter = 0

    def __init__(self, store: SharedState, glob: str, breaker: Breaker) -> None:
        self._store, self._breaker = store, breaker
        self._keys = circuit_keys(glob)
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


class RateLimit:
    """The rate limit for the tasks that match a pattern. Runs are spread evenly and counted across all workers.

    At most 1 + (t + SLACK) * rate runs start in any period of t seconds. A task that exceeds the limit reserves the next free slot, and
    later tasks queue behind it. All tasks therefore run, in roughly the order of their arrival.
    """

    def __init__(self, store: SharedState, glob: str, rate: str, horizon: int) -> None:
        self._store, self._glob, self._rate, self._horizon = store, glob, rate, horizon
        self._interval = interval_of(rate)

    def take(self, had_turn: bool) -> None:
        """Count one run against the limit. `had_turn` means that the task has already waited for a reserved slot.

        Raises:
            TaskDeferred: if the task may not run yet.
        """
        keys = [f"rate-limit:{self._glob}:due", f"rate-limit:{self._glob}:last"]
        reply = self._store.run(TAKE_TURN, keys, self._interval, SLACK, self._horizon, int(had_turn))
        if not reply:
            return
        now, *turn = (float(text) for text in reply)
        reason = f"the rate limit for {self._glob} is {self._rate}"
        if turn:
            raise TaskDeferred(max(1, math.ceil(turn[0] - now)), reason, turn=turn[0])
        # All slots within the horizon are reserved.
        raise TaskDeferred(max(1, math.ceil(self._horizon * random.uniform(0.5, 1))), reason)  # noqa: S311


def protect(task: Task, retries: Retries | None, breaker: CircuitBreaker | None, limit: RateLimit | None) -> None:
    """Apply retries, a circuit breaker and a rate limit to a task's executions in a worker."""

    def limited(run: tracer.Body, /, *args: Any, **kwargs: Any) -> Any:
        (task.request.headers or {}).pop(TURN_HEADER, None)
        if limit:
            limit.take(bool(vars(task.request).pop(TURN_HEADER, None)))
        return breaker.call(lambda: run(*args, **kwargs)) if breaker else run(*args, **kwargs)

    tracer.wrap(task, lambda _, run: functools.partial(run_with_retries, task, retries, functools.partial(limited, run)))
