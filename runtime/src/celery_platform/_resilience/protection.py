"""Retries, circuit breakers and rate limits of tasks, chosen by the names of the tasks.

They are put around the tasks that match (execution.py), in a worker, before its pool starts: nothing changes for other tasks,
nor for a task that is called as a function. Celery's own tasks (celery.*) and ours are never touched.

A task whose turn it is not is put off: published again with its id, its queue and its place in chains and chords, for
some whole seconds later (RabbitMQ can delay by no less), then its message is acknowledged, as in Task.retry. Unlike there
the number of its retries stays as it is. Its worker slot is free meanwhile, and it waits in the broker; with kombu's own transport
for Redis in a worker's memory, unacknowledged, which is why no wait may come near the visibility timeout there.

What workers share is in Redis: the broker, or else the result backend. While it is away, tasks run as if there were
neither breakers nor limits. Where there is no Redis at all, each process has circuits and each worker limits of its own.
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

#: Seconds ahead for which turns are given out. Who comes later asks again, so a line of tasks that were purged ends soon.
HORIZON = 300


def protect(task: Task, retries: Retries | None, breaker: CircuitBreaker | None, limit: RateLimit | None) -> None:
    """Apply retries, a circuit breaker and a rate limit to a task's executions in a worker."""

    def protected(run: tracer.Body, /, *args: Any, **kwargs: Any) -> Any:
        request = task.request
        # In both places, but tools that trace tasks may leave headers of their own alone in the second one.
        had_turn = bool(vars(request).pop(TURN_HEADER, None))
        (request.headers or {}).pop(TURN_HEADER, None)
        try:
            # Before the breaker, which may choose this run for its trial.
            if limit:
                limit.take(had_turn)
            return breaker.call(lambda: run(*args, **kwargs)) if breaker else run(*args, **kwargs)
        except TaskDeferred as later:
            republish(task, later.countdown, request.retries, turn=later.turn)
            raise Retry(f"Deferred for {later.countdown} s: {later.reason}", when=later.countdown) from None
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
    """Put around the tasks of an application what the settings name for them."""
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
    """Let the workers of an application retry, break and limit the tasks that the settings name."""
    if settings.retry_tasks or settings.breakers or settings.rate_limits:
        # All tasks are there by then, and the pool is not yet, whose processes build their tracers when they start.
        signals.worker_init.connect(lambda **_: protect_tasks(app, settings), weak=False)
