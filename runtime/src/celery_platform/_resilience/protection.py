"""Applies retries, circuit breakers and rate limits to the tasks whose names match the settings.

A worker wraps the matching tasks (_compat/tracer.py) before its pool starts. Other tasks are not affected, nor is a task that is called
as a function. Celery's built-in tasks (celery.*) and this package's tasks are never wrapped.

A task that may not run yet is deferred. As in Task.retry, it is republished with its ID, queue and position in chains and chords, and
then its message is acknowledged. Unlike a retry, this does not increase its retry count. The delay is in whole seconds, which is
RabbitMQ's resolution. The task waits in the broker and occupies no worker slot. With kombu's own Redis transport, it waits
unacknowledged in a worker's memory instead, so every delay must stay well below the visibility timeout.

Workers share their state in Redis: the broker, or else the result backend. While Redis is unavailable, tasks run without circuit
breakers and rate limits. In a deployment without Redis, circuit breakers apply per process and rate limits apply per worker.
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Any

from celery import Celery, signals
from celery.app.task import Task
from celery.exceptions import Retry

from celery_platform._compat import tracer
from celery_platform._core.constants import BUILT_IN_PREFIXES
from celery_platform._resilience.circuit_breaker import CircuitBreaker
from celery_platform._resilience.rate_limits import RateLimit
from celery_platform._resilience.retries import TURN_HEADER, Retries, is_connection_error, republish, retries_of
from celery_platform._resilience.shared_state import shared_state_for
from celery_platform.exceptions import TaskDeferred
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.resilience")

#: How many seconds ahead rate limit slots are reserved. Further tasks ask again later, so the slots of purged tasks soon pass.
HORIZON = 300


def protect(task: Task, retries: Retries | None, breaker: CircuitBreaker | None, limit: RateLimit | None) -> None:
    """Apply retries, a circuit breaker and a rate limit to a task's executions in a worker."""

    def protected(run: tracer.Body, /, *args: Any, **kwargs: Any) -> Any:
        request = task.request
        # The header is normally in both places, but tracing tools may replace `request.headers` with their own.
        had_turn = bool(vars(request).pop(TURN_HEADER, None))
        (request.headers or {}).pop(TURN_HEADER, None)
        try:
            # Before the breaker, which may choose this run for its trial.
            if limit:
                limit.take(had_turn)
            return breaker.call(lambda: run(*args, **kwargs)) if breaker else run(*args, **kwargs)
        except TaskDeferred as deferred:
            republish(task, deferred.countdown, request.retries, turn=deferred.turn)
            raise Retry(f"Deferred for {deferred.countdown} s: {deferred.reason}", when=deferred.countdown) from None
        except Exception as error:
            if retries is None or not is_connection_error(error) or (retries.most is not None and request.retries >= retries.most):
                raise
            countdown = retries.countdown(request.retries)
            republish(task, countdown, request.retries + 1)
            raise Retry(exc=error, when=countdown) from error

    tracer.wrap(task, lambda _, run: functools.partial(protected, run))


def first_match(name: str, globs: Iterable[str]) -> str | None:
    """Return the first glob that a name matches."""
    return next((glob for glob in globs if fnmatchcase(name, glob)), None)


def protect_tasks(app: Celery, settings: Settings) -> None:
    """Wrap each task of an application in the retries, circuit breaker and rate limit that the settings give it."""
    store = shared_state_for(settings)
    if store is None and (settings.breakers or settings.rate_limits):
        logger.warning("Without Redis, circuit breakers apply per process and rate limits apply per worker")
    breakers = {glob: CircuitBreaker(store, glob, breaker) for glob, breaker in settings.breakers.items()}
    horizon = min(HORIZON, settings.longest_wait // 2) if settings.redis_transport == "kombu" else HORIZON
    limits = {glob: RateLimit(store, glob, rate, horizon) for glob, rate in settings.rate_limits.items() if store}
    for task in app.tasks.values():
        if task.name.startswith(BUILT_IN_PREFIXES):
            continue
        retries = retries_of(task, settings)
        breaker = breakers.get(first_match(task.name, breakers) or "")
        limit = limits.get(first_match(task.name, limits) or "")
        if retries or breaker or limit:
            protect(task, retries, breaker, limit)
        if store is None and (glob := first_match(task.name, settings.rate_limits)):
            task.rate_limit = settings.rate_limits[glob]


def install(app: Celery, settings: Settings) -> None:
    """Make an application's workers apply the configured retries, circuit breakers and rate limits."""
    if settings.retry_tasks or settings.breakers or settings.rate_limits:
        # All tasks are registered by then, and the pool has not started. Its processes build their tracers when they start.
        signals.worker_init.connect(lambda **_: protect_tasks(app, settings), weak=False)
