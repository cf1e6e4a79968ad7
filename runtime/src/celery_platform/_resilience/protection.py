"""Applies retries, circuit breakers, rate limits and concurrency limits to the tasks whose names match the settings.

A worker wraps the matching tasks (_compat/tracer.py) before its pool starts. Other tasks are not affected, nor is a task that is called
as a function. Celery's built-in tasks (celery.*) and this package's tasks are never wrapped.

A task that may not run yet is deferred. As in Task.retry, it is republished with its ID, queue and position in chains and chords, and
then its message is acknowledged. Unlike a retry, this does not increase its retry count. The delay is in whole seconds, which is
RabbitMQ's resolution. The task waits in the broker and occupies no worker slot. With kombu's own Redis transport, it waits
unacknowledged in a worker's memory instead, so every delay must stay well below the visibility timeout. A broadcast waits in its process.

Workers share their state in Redis: the result backend, or else the broker. While Redis is unavailable, tasks run without circuit
breakers and rate limits, and tasks with a concurrency limit are deferred. In a deployment without Redis, circuit breakers apply per
process, rate limits apply per worker, and concurrency limits are refused.
"""

from __future__ import annotations

import functools
import logging
import time
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from fnmatch import fnmatchcase
from typing import Any

from celery import Celery, signals
from celery.app.task import Task
from celery.exceptions import Retry

from celery_platform._brokers import broadcast
from celery_platform._compat import tracer
from celery_platform._core.constants import BUILT_IN_PREFIXES, KEEPS_RUN_COUNT
from celery_platform._resilience import slot_supervisor
from celery_platform._resilience.circuit_breaker import CircuitBreaker
from celery_platform._resilience.concurrency_limits import ConcurrencyLimits
from celery_platform._resilience.deferral import History, defer
from celery_platform._resilience.rate_limits import RateLimit
from celery_platform._resilience.retries import Retries, is_connection_error, republish, retries_of
from celery_platform._resilience.shared_state import shared_state_for
from celery_platform._resilience.slot_files import SlotDirectory
from celery_platform._resilience.slot_store import Holder
from celery_platform.exceptions import BadApplication, TaskDeferred
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.resilience")

#: How many seconds ahead rate limit slots are reserved. Further tasks ask again later, so the slots of purged tasks soon pass.
HORIZON = 300

#: Takes the seconds of a task's latest deferral, and holds a slot of its concurrency limit until the block ends.
Slot = Callable[[float], AbstractContextManager[None]]


def protect(task: Task, retries: Retries | None, breaker: CircuitBreaker | None, limit: RateLimit | None, slot: Slot | None = None) -> None:
    """Apply retries, a circuit breaker, a rate limit and a concurrency limit to a task's executions in a worker."""

    def protected(run: tracer.Body, /, *args: Any, **kwargs: Any) -> Any:
        request, history = task.request, History.pop(task.request)
        while True:
            try:
                # The slot comes first, because it is the only one of the three that can be returned unused.
                with slot(history.delay) if slot else nullcontext():
                    had_turn, history = bool(history.turn), history._replace(turn=0)
                    # Before the breaker, which may choose this run for its trial.
                    if limit:
                        limit.take(had_turn)
                    return breaker.call(lambda: run(*args, **kwargs)) if breaker else run(*args, **kwargs)
            except TaskDeferred as deferred:
                if (request.delivery_info or {}).get("exchange") != broadcast.EXCHANGE:
                    defer(task, deferred, history)
                # Republishing a broadcast would send another copy to every worker.
                time.sleep(deferred.countdown)
                history = history._replace(turn=deferred.turn or history.turn, delay=deferred.countdown)
            except Exception as error:
                if retries is None or not is_connection_error(error) or (retries.most is not None and request.retries >= retries.most):
                    raise
                countdown = retries.countdown(request.retries)
                republish(task, countdown, request.retries + 1)
                raise Retry(exc=error, when=countdown) from error

    setattr(task, KEEPS_RUN_COUNT, True)
    tracer.wrap(task, lambda _, run: functools.partial(protected, run))


def first_match(name: str, globs: Iterable[str]) -> str | None:
    """Return the first glob that a name matches."""
    return next((glob for glob in globs if fnmatchcase(name, glob)), None)


def _slot_of(task: Task, limits: ConcurrencyLimits, glob: str) -> Slot:
    return lambda delay: limits.slot(glob, Holder.new(task.request.id, task.name, task.request.hostname), delay)


def protect_tasks(app: Celery, settings: Settings, directory: SlotDirectory | None = None) -> None:
    """Wrap each task of an application in the retries, circuit breaker and limits that the settings give it.

    Concurrency limits need a slot keeper for `directory`. Without it, their tasks are deferred.
    """
    store = shared_state_for(settings)
    if store is None and (settings.breakers or settings.rate_limits):
        logger.warning("Without Redis, circuit breakers apply per process and rate limits apply per worker")
    breakers = {glob: CircuitBreaker(store, glob, breaker) for glob, breaker in settings.breakers.items()}
    horizon = min(HORIZON, settings.longest_wait // 2) if settings.redis_transport == "kombu" else HORIZON
    limits = {glob: RateLimit(store, glob, rate, horizon) for glob, rate in settings.rate_limits.items() if store}
    concurrency = ConcurrencyLimits(settings, directory or SlotDirectory(), horizon) if settings.concurrency_limits else None
    unused = dict(settings.concurrency_limits)
    for task in app.tasks.values():
        if task.name.startswith(BUILT_IN_PREFIXES):
            continue
        retries = retries_of(task, settings)
        breaker = breakers.get(first_match(task.name, breakers) or "")
        limit = limits.get(first_match(task.name, limits) or "")
        slot = None
        if concurrency and (glob := first_match(task.name, settings.concurrency_limits)):
            slot = _slot_of(task, concurrency, glob)
            unused.pop(glob, None)
        if retries or breaker or limit or slot:
            protect(task, retries, breaker, limit, slot)
        if store is None and (glob := first_match(task.name, settings.rate_limits)):
            task.rate_limit = settings.rate_limits[glob]
    for glob in unused:
        logger.warning("The concurrency limit for %s applies to no task: no name matches it, or an earlier pattern matches first", glob)


def install(app: Celery, settings: Settings) -> None:
    """Make an application's workers apply the configured retries, circuit breakers and limits.

    Raises:
        BadApplication: if pool processes would run without the concurrency limits.
        OSError: if there are concurrency limits, but no usable directory for temporary files.
    """
    if settings.concurrency_limits and app.conf.get("worker_pool_start_method") == "spawn":
        raise BadApplication("concurrency_limits do not apply in spawned pool processes; set worker_pool_start_method to fork")
    # Not in the signal's receiver, whose exceptions Celery only logs.
    directory = SlotDirectory() if settings.concurrency_limits else None

    def start(**_: object) -> None:
        protect_tasks(app, settings, directory)
        if directory:
            slot_supervisor.supervise(app, settings, directory)

    if settings.retry_tasks or settings.breakers or settings.rate_limits or settings.concurrency_limits:
        # All tasks are registered by then, and the pool has not started. Its processes build their tracers when they start.
        signals.worker_init.connect(start, weak=False)
