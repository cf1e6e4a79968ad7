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

import errno
import functools
import logging
import math
import random
import socket
import sys
from collections.abc import Iterable
from fnmatch import fnmatchcase
from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.error import HTTPError, URLError

import kombu.exceptions
import redis
from celery import Celery, signals
from celery.app.task import Task
from celery.exceptions import Retry

from celery_platform import deprecated, execution
from celery_platform.application import BUILT_IN
from celery_platform.queues import DELAY
from celery_platform.rate_limits import RateLimit
from celery_platform.refusals import NotSentAgain, TooLarge, is_permanent
from celery_platform.settings import Settings
from celery_platform.shared_store import PutOff, Store, store_of

deprecated.forward(__name__)

if TYPE_CHECKING:
    from celery_platform.circuits import CircuitBreaker

logger = logging.getLogger(__name__)

#: Header with the time (of Redis, seconds since the epoch) at which a task's turn is that waits for its rate limit.
TURN_HEADER = "celery_platform_turn"
#: Seconds ahead for which turns are given out. Who comes later asks again, so a line of tasks that were purged ends soon.
HORIZON = 300

#: Errors of a connection, wherever they come from. A subclass of OSError is none for that (FileNotFoundError).
CONNECTION_ERRORS = (
    ConnectionError,
    TimeoutError,
    socket.gaierror,
    kombu.exceptions.OperationalError,
    redis.exceptions.ConnectionError,
    redis.exceptions.TimeoutError,
)
#: The same as plain OSError, which has no subclass for them.
CONNECTION_ERRNOS = {errno.EHOSTDOWN, errno.EHOSTUNREACH, errno.ENETDOWN, errno.ENETRESET, errno.ENETUNREACH}
#: The same of libraries, by the names in their documentation; looked up only where the application has imported them.
#: Answers of a server (HTTP 503, a violated constraint) are none, nor is what a retry cannot mend (a malformed URL).
LIBRARY_ERRORS = {
    "requests.exceptions": ("ConnectionError", "Timeout", "ChunkedEncodingError"),
    "urllib3.exceptions": ("NewConnectionError", "ProtocolError", "TimeoutError", "MaxRetryError"),
    "httpx": ("NetworkError", "TimeoutException", "RemoteProtocolError"),
    "psycopg": ("OperationalError", "InterfaceError"),
    "psycopg2": ("OperationalError", "InterfaceError"),
    "django.db.utils": ("OperationalError", "InterfaceError"),
}


def is_connection_error(error: BaseException) -> bool:
    """Tell whether an exception means that a connection failed, so that trying again may help."""
    if isinstance(error, TooLarge):
        return False
    if isinstance(error, URLError):
        # It wraps what happened; its subclass HTTPError is an answer.
        return not isinstance(error, HTTPError) and isinstance(error.reason, BaseException) and is_connection_error(error.reason)
    if isinstance(error, CONNECTION_ERRORS) or (isinstance(error, OSError) and error.errno in CONNECTION_ERRNOS):
        return True
    imported = ((sys.modules[module], names) for module, names in LIBRARY_ERRORS.items() if module in sys.modules)
    kinds = tuple(getattr(module, name) for module, names in imported for name in names if hasattr(module, name))
    return isinstance(error, kinds)


class Retries(NamedTuple):
    """How connection errors are retried: how often (None: for ever), and the first and the longest wait in seconds."""

    most: int | None
    backoff: int
    backoff_max: int

    def countdown(self, retries: int) -> int:
        """Return whole seconds until the next try: twice as long each time, of which the later half is up to chance."""
        longest = min(self.backoff_max, self.backoff * 2 ** min(retries, 30))
        return max(1, math.ceil(random.uniform(longest / 2, longest)))  # noqa: S311


def retries_of(task: Task, settings: Settings) -> Retries | None:
    """Return how a task's connection errors are retried; None if they are not, or if the task sees to it (autoretry_for).

    A number of retries that the task sets itself (max_retries) holds.
    """
    if not any(fnmatchcase(task.name, glob) for glob in settings.retry_tasks):
        return None
    if hasattr(task, "_orig_run"):
        # That is what celery.app.autoretry leaves.
        return None
    classes = type(task).__mro__
    own = "max_retries" in vars(task) or any("max_retries" in vars(kind) for kind in classes[: classes.index(Task)])
    return Retries(task.max_retries if own else settings.retry_max, settings.retry_backoff, settings.retry_backoff_max)


def send_again(task: Task, countdown: int, retries: int, *, turn: float | None = None) -> None:
    """Publish the task that runs once more, for later.

    Raises:
        NotSentAgain: if it cannot be published. Its message goes back to the queue, which counts as a run (`max_runs`). It becomes a
            dead letter if the error is permanent or the message is already acknowledged.
    """
    request = task.request
    # Task.retry would send it by its route, which need not be where it was.
    queue = DELAY.sub("", (request.delivery_info or {}).get("routing_key") or "")
    where = {"queue": queue} if queue in task.app.amqp.queues else {}
    try:
        signature = task.signature_from_request(request, countdown=countdown, retries=retries, **where)
        if turn is not None:
            signature.options["headers"] = (signature.options.get("headers") or {}) | {TURN_HEADER: turn}
        # Not by what the task's class makes of it: the lock that lets it run once at a time is this very run's.
        Task.apply_async(task, signature.args, signature.kwargs, **signature.options)
    except Exception as error:
        raise NotSentAgain(error, requeue=bool(task.acks_late) and not is_permanent(error)) from error


def protect(task: Task, retries: Retries | None, breaker: CircuitBreaker | None, limit: RateLimit | None) -> None:
    """Apply retries, a circuit breaker and a rate limit to a task's executions in a worker."""

    def protected(run: execution.Body, /, *args: Any, **kwargs: Any) -> Any:
        request = task.request
        # In both places, but tools that trace tasks may leave headers of their own alone in the second one.
        had_turn = bool(vars(request).pop(TURN_HEADER, None))
        (request.headers or {}).pop(TURN_HEADER, None)
        try:
            # Before the breaker, which may choose this run for its trial.
            if limit:
                limit.take(had_turn)
            return breaker.call(lambda: run(*args, **kwargs)) if breaker else run(*args, **kwargs)
        except PutOff as later:
            send_again(task, later.countdown, request.retries, turn=later.turn)
            raise Retry(f"Deferred for {later.countdown} s: {later.reason}", when=later.countdown) from None
        except Exception as error:
            if retries is None or not is_connection_error(error) or (retries.most is not None and request.retries >= retries.most):
                raise
            countdown = retries.countdown(request.retries)
            send_again(task, countdown, request.retries + 1)
            raise Retry(exc=error, when=countdown) from error

    execution.wrap(task, lambda _, run: functools.partial(protected, run))


def first_match(name: str, globs: Iterable[str]) -> str | None:
    """Return the first glob that a name matches."""
    return next((glob for glob in globs if fnmatchcase(name, glob)), None)


def protect_tasks(app: Celery, settings: Settings) -> None:
    """Put around the tasks of an application what the settings name for them."""
    store = store_of(settings)
    if store is None and (settings.breakers or settings.rate_limits):
        logger.warning("Without Redis, circuit breakers apply per process and rate limits apply per worker")
    breakers = _breakers(store, settings) if settings.breakers else {}
    horizon = min(HORIZON, settings.longest_wait // 2) if settings.redis_transport == "kombu" else HORIZON
    limits = {glob: RateLimit(store, glob, rate, horizon) for glob, rate in settings.rate_limits.items() if store}
    for task in app.tasks.values():
        if task.name.startswith(BUILT_IN):
            continue
        retries = retries_of(task, settings)
        breaker = breakers.get(first_match(task.name, breakers) or "")
        limit = limits.get(first_match(task.name, limits) or "")
        if retries or breaker or limit:
            protect(task, retries, breaker, limit)
        if store is None and (glob := first_match(task.name, settings.rate_limits)):
            task.rate_limit = settings.rate_limits[glob]


def _breakers(store: Store | None, settings: Settings) -> dict[str, CircuitBreaker]:
    from celery_platform.circuits import CircuitBreaker

    return {glob: CircuitBreaker(store, glob, breaker) for glob, breaker in settings.breakers.items()}


def install(app: Celery, settings: Settings) -> None:
    """Let the workers of an application retry, break and limit the tasks that the settings name.

    Raises:
        ModuleNotFoundError: if there are breakers, and pybreaker is not installed.
    """
    if settings.breakers:
        # What a signal raises is only logged.
        import_module("celery_platform.circuits")
    if settings.retry_tasks or settings.breakers or settings.rate_limits:
        # All tasks are there by then, and the pool is not yet, whose processes build their tracers when they start.
        signals.worker_init.connect(lambda **_: protect_tasks(app, settings), weak=False)
