"""Shows that each queue, or each worker of a host, takes tasks and answers: `celery-platform round-trip`."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from celery import Celery
from celery.app.task import Task
from celery.result import AsyncResult
from kombu.exceptions import OperationalError

from celery_platform.settings import Settings

#: Task that every worker has. It takes whatever a message brings, and does nothing with it.
PING = "celery_platform.ping"
#: Seconds between two looks for answers.
POLL_INTERVAL = 0.005
#: Seconds between two pings for the workers of a host, and how many are sent at once at most.
PING_INTERVAL, MAX_BATCH = 0.1, 50
#: Seconds to wait for surplus pings after the last worker has answered, so that their results can be deleted.
CLEANUP_TIMEOUT = 2


class PingResult(NamedTuple):
    """What became of the ping of a queue: seconds until its answer, or why there is none."""

    queue: str
    seconds: float | None
    error: str = ""


def install(app: Celery, _: Settings) -> None:
    """Give an application the task that answers."""

    # Not on the application's own base class, which may do anything.
    @app.task(bind=True, base=Task, name=PING, shared=False, ignore_result=False, typing=False, track_started=False)  # type: ignore[untyped-decorator]
    def ping(self: Any, *_: Any, **__: Any) -> str:
        return str(self.request.hostname)


def _forget(result: AsyncResult) -> None:
    """Delete the result of a ping, which a deploy would count as stored data of the application."""
    # Some backends cannot delete, and each has its own errors. The ping was answered regardless.
    with suppress(Exception):
        result.forget()


def _take_replies(results: list[AsyncResult]) -> list[str]:
    """Remove the finished pings from a list and from the result backend; return their replies."""
    replies = []
    for result in [result for result in results if result.ready()]:
        results.remove(result)
        replies.append(str(result.result))
        _forget(result)
    return replies


def ping_queues(app: Celery, names: list[str], timeout: float) -> Iterator[PingResult]:
    """Send a ping to each queue, and yield each answer when it comes; those without one in so many seconds at the end.

    A ping that is late is not run: it expires. Without a result backend, a ping that was sent counts as answered: its
    Answer has neither seconds nor an error.

    Raises:
        kombu.exceptions.OperationalError: if the broker or the result backend cannot be reached.
    """
    with app.connection_for_write() as connection:
        connection.ensure_connection(timeout=timeout, max_retries=None)
    waiting: dict[str, tuple[AsyncResult, float]] = {}
    end = time.monotonic() + timeout
    for name in names:
        sent = time.monotonic()
        try:
            waiting[name] = app.send_task(PING, queue=name, expires=timeout, retry=False, ignore_result=False), sent
        except Exception as error:
            yield PingResult(name, None, f"not sent: {type(error).__name__}: {error}")
    if not app.conf.result_backend:
        yield from (PingResult(name, None) for name in waiting)
        return
    while waiting and time.monotonic() < end:
        for name, (result, sent) in list(waiting.items()):
            if result.ready():
                took = time.monotonic() - sent
                del waiting[name]
                answer = PingResult(name, took) if result.successful() else PingResult(name, None, f"failed: {result.result!r}")
                _forget(result)
                yield answer
        time.sleep(POLL_INTERVAL)
    yield from (PingResult(name, None, f"no reply within {timeout:g} s") for name in waiting)


def ping_workers(app: Celery, workers: list[str], timeout: float) -> Iterator[PingResult]:
    """Send pings until each of these workers has run one, and yield its Answer, with its name in place of the queue's.

    Others may consume the same queues, and may always be there first, as those are on Redis who have waited longest: more pings are
    sent at once each time. A worker that is busy with tasks of the application, or whose queue is long, has shown that it works once it
    has begun one: its Answer has neither seconds nor an error.

    Args:
        app: the application.
        workers: their names, as in celery@critical.app1.
        timeout: seconds for all of them.

    Raises:
        kombu.exceptions.OperationalError: if the broker or the result backend cannot be reached.
    """
    begun = time.monotonic()
    silent, queues = set(workers), dict[str, str]()
    results: list[AsyncResult] = []
    at_once = 0
    while (silent or queues) and time.monotonic() < begun + timeout:
        if silent:
            replies = app.control.inspect(destination=list(silent), timeout=1).active_queues() or {}
            queues |= {worker: consumed[0]["name"] for worker, consumed in replies.items() if consumed and worker in silent}
            silent -= queues.keys()
        if not app.conf.result_backend:
            yield from (PingResult(worker, None) for worker in queues)
            queues = {}
        at_once = min(at_once + 1, MAX_BATCH)
        try:
            for name in sorted(set(queues.values())) * at_once:
                results.append(app.send_task(PING, queue=name, expires=timeout, retry=False, ignore_result=False))
        except RuntimeError as error:
            # What Celery says of a result backend that is away (celery/backends/redis.py, E_LOST).
            raise OperationalError(str(error)) from error
        time.sleep(PING_INTERVAL)
        for worker in _take_replies(results):
            if queues.pop(worker, None):
                yield PingResult(worker, time.monotonic() - begun)
    told = (app.control.inspect(destination=list(queues), timeout=1).stats() or {}) if queues else {}
    for worker in sorted(silent | queues.keys()):
        works = any(told.get(worker, {}).get("total", {}).values())
        yield PingResult(worker, None, "" if works else f"no reply within {timeout:g} s")
    end = time.monotonic() + CLEANUP_TIMEOUT
    while results and time.monotonic() < end:
        time.sleep(PING_INTERVAL)
        _take_replies(results)
