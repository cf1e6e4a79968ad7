"""DOCSTRING."""

from __future__ import annotations

import errno
import math
import random
import socket
import sys
from fnmatch import fnmatchcase
from typing import NamedTuple
from urllib.error import HTTPError, URLError

import kombu.exceptions
import redis
from celery.app.task import Task

from celery_platform._brokers.errors import RepublishFailed, TooLarge, is_permanent
from celery_platform._compat.delayed_delivery import DELAY_PREFIX
from celery_platform.settings import Settings

#: Header with the time (of Redis, seconds since the epoch) at which a task's turn is that waits for its rate limit.
TURN_HEADER = "celery_platform_turn"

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


def republish(task: Task, countdown: int, retries: int, *, turn: float | None = None) -> None:
    """Publish the task that runs once more, for later.

    Raises:
        NotSentAgain: if it cannot be published. Its message goes back to the queue, which counts as a run (`max_runs`). It becomes a
            dead letter if the error is permanent or the message is already acknowledged.
    """
    request = task.request
    # Task.retry would send it by its route, which need not be where it was.
    queue = DELAY_PREFIX.sub("", (request.delivery_info or {}).get("routing_key") or "")
    where = {"queue": queue} if queue in task.app.amqp.queues else {}
    try:
        signature = task.signature_from_request(request, countdown=countdown, retries=retries, **where)
        if turn is not None:
            signature.options["headers"] = (signature.options.get("headers") or {}) | {TURN_HEADER: turn}
        # Not by what the task's class makes of it: the lock that lets it run once at a time is this very run's.
        Task.apply_async(task, signature.args, signature.kwargs, **signature.options)
    except Exception as error:
        raise RepublishFailed(error, requeue=bool(task.acks_late) and not is_permanent(error)) from error
