"""Bugs in Celery that show in a running prefork worker.

Each scenario is a generator that runs in the worker's event loop. It yields to let the loop run, and returns the result. The outcome
depends on the order of events, not on the speed of the machine.
"""

from __future__ import annotations

import os
import select
import signal
import time
from collections.abc import Callable, Generator
from typing import Any
from unittest import mock

import redis
from billiard.pool import ApplyResult
from celery import Celery, bootsteps
from celery.worker.consumer import Consumer
from kombu.asynchronous.timer import Entry

#: Seconds between two steps of a scenario. It must be shorter than any time limit here.
STEP = 0.02

Steps = Generator[None, None, Any]


def timer_clear(redis_url: str) -> bool:
    """The time limit of a running task is dropped when the broker connection is lost."""

    def scenario(consumer: Consumer) -> Steps:
        job = yield from _start_task(consumer, "wait", time_limit=600)
        assert _timers(consumer, "_on_hard_timeout")
        yield from _lose_connection(consumer)
        assert not job.ready()
        return not _timers(consumer, "_on_hard_timeout")

    return _run_in_worker(redis_url, scenario)


def exit_detection_after_reading(redis_url: str) -> bool:
    """A task that has finished exceeds its time limit if the main process pauses before it reads the result."""
    limit = 0.5

    def scenario(consumer: Consumer) -> Steps:
        job = yield from _start_task(consumer, "wait", time_limit=limit)
        (process,) = consumer.pool._pool._pool
        redis.Redis.from_url(redis_url).rpush("finish", 1)
        # Both calls block the event loop.
        select.select([process.outqR_fd], [], [])
        time.sleep(limit)
        assert not job.ready()
        yield from _until(job.ready)
        return not job.successful()

    return _run_in_worker(redis_url, scenario)


def exit_detection_check_exit(redis_url: str) -> bool:
    """Only the periodic check notices the exit of a process that closed its pipes a moment earlier."""

    def scenario(consumer: Consumer) -> Steps:
        pool = consumer.pool._pool
        (process,) = pool._pool
        (periodic_check,) = _timers(consumer, "maintain_pool")
        periodic_check.cancel()
        sentinel = process._sentinel_poll
        consumer.app.send_task("close_pipes")
        yield from _until(lambda: sentinel not in consumer.hub.readers)
        os.kill(process.pid, signal.SIGKILL)
        # WNOWAIT leaves the exit status for the pool.
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        for _ in range(round(1 / STEP)):
            yield
        return process in pool._pool

    return _run_in_worker(redis_url, scenario)


def described_request(redis_url: str) -> bool:
    """`task-failed` is sent twice at the hard time limit."""

    def scenario(consumer: Consumer) -> Steps:
        with mock.patch.object(consumer.event_dispatcher, "send") as send:
            job = yield from _start_task(consumer, "wait", time_limit=0.2)
            yield from _until(job.ready)
        failures = [call.args[0] for call in send.call_args_list].count("task-failed")
        assert failures
        return failures > 1

    return _run_in_worker(redis_url, scenario)


def _until(condition: Callable[[], object]) -> Steps:
    while not condition():
        yield


def _start_task(consumer: Consumer, name: str, **options: object) -> Generator[None, None, ApplyResult]:
    consumer.app.send_task(name, **options)
    jobs = consumer.pool._pool._cache
    yield from _until(lambda: any(job.accepted() for job in jobs.values()))
    (job,) = jobs.values()
    return job


def _lose_connection(consumer: Consumer) -> Steps:
    def fail() -> None:
        raise redis.ConnectionError("Connection closed by server.")

    restarts = consumer.restart_count
    consumer.hub.call_soon(fail)
    yield from _until(lambda: consumer.restart_count > restarts)


def _timers(consumer: Consumer, name: str) -> list[Entry]:
    entries = [item.entry for item in consumer.hub.timer.queue]
    return [entry for entry in entries if getattr(entry.fun, "__name__", "") == name and not entry.canceled]


class _Finished(BaseException):
    """Leaves the worker, which would catch an Exception. The cause is StopIteration, or the scenario's error."""


def _run_in_worker(redis_url: str, scenario: Callable[[Consumer], Steps]) -> bool:
    app = Celery(broker=redis_url)
    app.conf.update(broker_connection_retry_on_startup=True, worker_send_task_events=True, worker_proc_alive_timeout=60)

    @app.task(name="wait")
    def wait() -> None:
        redis.Redis.from_url(redis_url, socket_timeout=None).blpop("finish", timeout=60)

    @app.task(name="close_pipes")
    def close_pipes() -> None:
        os.closerange(3, 1024)
        time.sleep(60)

    class Driver(bootsteps.StartStopStep):
        def __init__(self, consumer: Consumer, **_: object) -> None:
            self.steps = scenario(consumer)

        def start(self, consumer: Consumer) -> None:
            consumer.hub.call_repeatedly(STEP, self.advance)

        def advance(self) -> None:
            try:
                next(self.steps)
            except Exception as error:
                raise _Finished from error

    app.steps["consumer"].add(Driver)
    options = {"without_mingle": True, "without_gossip": True, "without_heartbeat": True}
    try:
        app.WorkController(hostname="worker@host", pool_cls="prefork", concurrency=1, **options).start()
    except _Finished as finished:
        if isinstance(finished.__cause__, StopIteration):
            return finished.__cause__.value
        raise
    raise AssertionError("The worker stopped before the scenario had finished")
