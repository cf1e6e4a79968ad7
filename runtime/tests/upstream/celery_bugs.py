"""Bugs in Celery that show without a running worker."""

from __future__ import annotations

import gc
import logging
import logging.handlers
import os
import sys
import weakref
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from importlib.util import find_spec
from types import SimpleNamespace
from typing import Any
from unittest import mock
from zoneinfo import ZoneInfo

import redis
from billiard.einfo import ExceptionInfo
from celery import Celery, chord, signals, states
from celery.contrib.testing.mocks import TaskMessage
from celery.events.state import State
from celery.exceptions import TaskRevokedError
from celery.schedules import BaseSchedule, crontab, schedule
from celery.utils.log import LoggingProxy
from celery.worker import WorkController
from celery.worker.consumer.gossip import Gossip
from celery.worker.request import Request
from kombu import Connection, Consumer
from kombu.asynchronous.semaphore import LaxBoundedSemaphore
from kombu.asynchronous.timer import Timer

# --- Schedules ---

BERLIN, LORD_HOWE = ZoneInfo("Europe/Berlin"), ZoneInfo("Australia/Lord_Howe")


def crontab_estimate() -> bool:
    """A crontab skips the repeated hour, or the first run after a gap."""
    hourly, hour = partial(crontab, minute=0), timedelta(hours=1)
    assert not _is_mistimed(hourly, datetime(2026, 10, 20, 2, tzinfo=BERLIN), hour)
    skips_repeated_hour = _is_mistimed(hourly, datetime(2026, 10, 25, 2, tzinfo=BERLIN), hour)
    # The clocks go from 02:00 to 02:30. Celery moves 02:20 to 02:50, past the run at 02:40.
    skips_after_gap = _is_mistimed(partial(crontab, minute="20,40"), datetime(2026, 10, 4, 1, 40, tzinfo=LORD_HOWE), hour / 2)
    return skips_repeated_hour or skips_after_gap


def interval_estimate() -> bool:
    """An interval that spans a change of the clocks is an hour too long or too short."""
    interval = timedelta(hours=6)
    ordinary, spring, autumn = (
        _is_mistimed(partial(schedule, interval), datetime(2026, month, day, tzinfo=BERLIN), interval)
        for month, day in ((7, 1), (3, 29), (10, 25))
    )
    assert not ordinary
    return spring or autumn


def _is_mistimed(create: Callable[..., BaseSchedule], last_run: datetime, wait: timedelta) -> bool:
    """Return whether a schedule disagrees that its next run is `wait` after the last run, when asked at either of these times."""
    app = Celery()
    app.conf.timezone = str(last_run.tzinfo)
    due = (last_run.astimezone(UTC) + wait).astimezone(last_run.tzinfo)
    at_last_run = create(nowfun=lambda: last_run, app=app).remaining_estimate(last_run)
    when_due = create(nowfun=lambda: due, app=app).remaining_estimate(last_run)
    return (at_last_run, when_due) != (wait, timedelta())


# --- Workflows ---


def group_order() -> bool:
    """The header tasks of a chord get the index that the chord has in an outer group, as after `Task.replace`."""
    app, indexes = Celery(broker="memory://", backend="cache+memory://"), []
    signals.before_task_publish.connect(lambda headers, **_: indexes.append(headers["group_index"]), weak=False)
    chord([app.signature("first"), app.signature("second")], app.signature("body")).set(group_index=4).delay()
    assert indexes in ([0, 1], [4, 4])
    return indexes == [4, 4]


# --- Events ---

HEARTBEAT = {"type": "worker-heartbeat", "hostname": "other@host", "timestamp": 1.0, "utcoffset": 0, "clock": 1, "pid": 1}


def gossip_consumers() -> bool:
    """An event without fields raises in the event loop of a worker that uses gossip."""
    app = Celery(broker="memory://")
    connection = app.connection()
    with mock.patch.object(Gossip, "compatible_transports", {"memory"}):
        gossip = Gossip(SimpleNamespace(app=app, hostname="worker@host", pid=os.getpid(), timer=Timer(), hub=None))
    (consumer,) = gossip.get_consumers(connection.default_channel)

    assert not _raises_on_event(connection, consumer, HEARTBEAT)
    assert HEARTBEAT["hostname"] in gossip.state.workers
    return _raises_on_event(connection, consumer, {})


def event_consumers() -> bool:
    """An event without fields raises in a monitor's receiver."""
    app = Celery(broker="memory://")
    connection, received = app.connection(), []
    receiver = app.events.Receiver(connection, handlers={"*": received.append})
    (consumer,) = receiver.get_consumers(connection.default_channel.Consumer, connection.default_channel)

    assert not _raises_on_event(connection, consumer, HEARTBEAT)
    assert received
    return _raises_on_event(connection, consumer, {})


def _raises_on_event(connection: Connection, consumer: Consumer, event: dict[str, Any]) -> bool:
    consumer.consume()
    connection.Producer().publish(event, exchange=consumer.queues[0].exchange, routing_key="worker.heartbeat")
    try:
        connection.drain_events(timeout=10)
    except KeyError:
        return True
    return False


def pending_children() -> bool:
    """A monitor keeps more unknown parents than `max_tasks_in_memory`."""
    state = State(max_tasks_in_memory=10)
    for number in range(100):
        state.event(HEARTBEAT | {"type": "task-received", "local_received": 1.0, "uuid": f"child-{number}", "parent_id": f"{number}"})
    assert "99" in state._tasks_to_resolve
    return len(state._tasks_to_resolve) > state.max_tasks_in_memory


# --- The Redis result backend ---


def result_cancel(redis_url: str) -> bool:
    """A result that is garbage collected during SUBSCRIBE starts a second command on the same connection."""
    app = Celery(backend=redis_url)
    consumer = app.backend.result_consumer
    results = [app.backend.add_pending_result(app.AsyncResult("collected"), weak=True)]
    reference, commands = weakref.ref(results[0]), []

    def collect_during_command(name: str, *_: object) -> None:
        commands.append(name)
        if name == "SUBSCRIBE":
            results.clear()
            gc.collect()
            commands.append("returned")

    # The real method would deadlock with some versions of redis-py.
    with mock.patch.object(consumer._pubsub, "execute_command", collect_during_command):
        consumer.consume_from("awaited")
    assert reference() is None
    return "UNSUBSCRIBE" in commands[: commands.index("returned")]


def failover_result_consumer(redis_url: str) -> bool:
    """A reconnecting client misses a result that is stored after it has read the awaited results, and before it subscribes."""
    backend, worker_backend = Celery(backend=redis_url).backend, Celery(backend=redis_url).backend
    consumer, received = backend.result_consumer, set()
    consumer.on_message = lambda meta: received.add(meta["task_id"])
    consumer.consume_from("during")
    consumer.consume_from("after")
    mget = backend.client.mget

    def read_and_store(*args: Any) -> Any:
        values = mget(*args)
        worker_backend.store_result("during", 1, states.SUCCESS)
        return values

    with mock.patch.object(backend.client, "mget", read_and_store):
        consumer._reconnect_pubsub()
    assert worker_backend.get_state("during") == states.SUCCESS
    # Messages arrive in order, so this one marks the end.
    while "after" not in received:
        backend.client.publish(backend.get_key_for_task("after"), backend.encode({"task_id": "after", "status": states.STARTED}))
        consumer.drain_events(timeout=0.1)
    return "during" not in received


def failover_backend(redis_url: str) -> bool:
    """A result that exceeds the server's limit is reported, and retried, as a lost connection."""
    app = Celery(backend=redis_url)
    app.conf.result_backend_transport_options = {"retry_policy": {"max_retries": 1, "interval_start": 0}}
    app.conf.result_backend_always_retry = False
    server, setting = redis.Redis.from_url(redis_url), "client-query-buffer-limit"
    original = server.config_get(setting)[setting]
    server.config_set(setting, 2**20)
    try:
        app.backend.store_result("small", "x", states.SUCCESS)
        try:
            app.backend.store_result("large", "x" * 2**21, states.SUCCESS)
        except Exception as error:
            return isinstance(error, app.backend.connection_errors)
    finally:
        server.config_set(setting, original)
    raise AssertionError("Redis accepted the oversized result")


# --- Parts of the worker ---


def delay_declaration() -> bool:
    """The delay queues are declared on a second node although the first node succeeded."""
    if not find_spec("celery.worker.consumer.delayed_delivery"):
        return False
    from celery.worker.consumer.delayed_delivery import DelayedDelivery

    consumer = SimpleNamespace(app=Celery(broker="amqp://first.invalid;amqp://second.invalid"))
    with mock.patch.object(DelayedDelivery, "_setup_delayed_delivery") as declare:
        DelayedDelivery(consumer).start(consumer)
    assert declare.called
    return declare.call_count > 1


def semaphore_release() -> bool:
    """A worker recurses once for each prefetched task that it discards."""
    semaphore = LaxBoundedSemaphore(1)
    worker = SimpleNamespace(pool=None, _quick_release=semaphore.release)
    request = SimpleNamespace(execute_using_pool=mock.Mock(side_effect=TaskRevokedError))
    semaphore.acquire(lambda: None)
    for _ in range(sys.getrecursionlimit()):
        semaphore.acquire(WorkController._process_task, worker, request)
    try:
        semaphore.release()
    except RecursionError:
        return True
    return False


def memory_error_request() -> bool:
    """A task's MemoryError is raised again in the worker's main process."""
    app = Celery(broker="memory://")

    @app.task
    def task() -> None:
        pass

    def fail(error: Exception) -> None:
        try:
            raise error
        except Exception:
            info = ExceptionInfo()
        Request(TaskMessage(task.name), app=app, task=task).on_failure(info, return_ok=True)

    fail(ValueError())
    try:
        fail(MemoryError())
    except MemoryError:
        return True
    return False


def line_proxy() -> bool:
    """Each argument of `print` becomes a separate log record."""
    logger, handler = logging.Logger("redirected"), logging.handlers.BufferingHandler(capacity=100)
    logger.addHandler(handler)
    print("sent", 3, file=LoggingProxy(logger, logging.WARNING))
    assert handler.buffer
    return len(handler.buffer) > 1
