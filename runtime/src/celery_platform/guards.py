"""Guards for defects of Celery 5.7.0: how tasks end, and what its workers wait for.

Each says which defect it is for, where that is, and when it can go. What settings alone prevent is in `broker`, `queues` and
`configuration`; others are in `limits`, `publishing` and the transports. The tests show each defect without its guard.
"""

from __future__ import annotations

import functools
import logging
import os
from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

from billiard.common import _should_have_exited
from billiard.einfo import ExceptionWithTraceback
from celery import Celery, Task, bootsteps, signals
from celery.events.dispatcher import EventDispatcher
from celery.exceptions import WorkerShutdown, WorkerTerminate
from celery.worker.request import Request
from redis._parsers.base import BaseParser
from redis.exceptions import BusyLoadingError

from celery_platform import deprecated, execution
from celery_platform.refusals import is_permanent
from celery_platform.settings import Settings

deprecated.forward(__name__)

logger = logging.getLogger(__name__)

#: Packages of pools that end a task by an exception of their own, at a time limit or when it is revoked.
POOLS = frozenset({"gevent", "eventlet", "greenlet"})


def install(app: Celery, settings: Settings) -> None:
    """Guard an application. Comes before whatever else wraps its tasks."""
    # All tasks are there by then, and the pool is not yet.
    signals.worker_init.connect(lambda **_: fail_on_exit(app), weak=False)
    signals.worker_init.connect(lambda **_: fail_on_memory_error(), weak=False)
    signals.worker_init.connect(lambda **_: declare_delays_once(), weak=False)
    app.steps["worker"].add(WakeLoop)
    wait_for_busy_redis()
    keep_events()


# --- Tasks ---


class TaskExited(Exception):
    """A task that ended by what is no Exception: sys.exit(), as argparse, click and Django's commands call it, a panic of Rust."""


def fail_on_exit(app: Celery) -> None:
    """Let a task that ends by SystemExit, or another exception that is no Exception, be one that failed.

    Celery lets these pass (celery/app/trace.py, trace_task). With prefork the child ends, and the task is run again as one
    whose process was lost. In a thread nothing tells the worker, which waits for ever with one slot less. Solo takes it for
    an error of its own (celery/concurrency/base.py, apply_target, and Request.on_success). Whoever reads such a result would
    exit as well, so it is stored as a TaskExited. Can go when Celery makes a failure of it in each pool.
    """
    for task in app.tasks.values():
        execution.wrap(task, _failing_on_exit)


def _failing_on_exit(_: Task, run: Callable[..., Any]) -> Callable[..., Any]:
    def run_and_fail_on_exit(*args: Any, **kwargs: Any) -> Any:
        try:
            return run(*args, **kwargs)
        except (Exception, WorkerShutdown, WorkerTerminate):
            raise
        except BaseException as error:
            # Raised by the signal that ends this process, as for a task that is revoked.
            if _should_have_exited[0] or any(kind.__module__.partition(".")[0] in POOLS for kind in type(error).__mro__):
                raise
            raise TaskExited(f"The task raised {error!r}") from error

    return run_and_fail_on_exit


def fail_on_memory_error() -> None:
    """Let a task that ends by MemoryError, as numpy and pandas raise it, be one that failed.

    Celery (celery/worker/request.py, on_failure) raises it again in the worker's main process, which ends by it, or in the
    pool's thread, whose slot is lost. Can go when it does not.
    """
    on_failure = Request.on_failure

    @functools.wraps(on_failure)
    def on_any_failure(request: Request, exc_info: Any, *arguments: Any, **options: Any) -> Any:
        error = exc_info.exception
        error = error.exc if isinstance(error, ExceptionWithTraceback) else error
        if isinstance(error, MemoryError):
            # The result is stored by then, as what it is.
            exc_info.exception = TaskExited(f"The task raised {error!r}")
        return on_failure(request, exc_info, *arguments, **options)

    Request.on_failure = on_any_failure


class WakeLoop(bootsteps.StartStopStep):  # type: ignore[misc]
    """Wakes the event loop when a thread or greenlet of the pool has an acknowledgement for it.

    Before 5.7, kombu (kombu/asynchronous/hub.py, call_soon) sleeps on for a second or more, and the finished task's slot stays empty
    until then. Can go with support for kombu 5.6.
    """

    requires = ("celery.worker.components:Pool",)
    descriptor: int | None = None

    def register_with_event_loop(self, worker: Any, hub: Any) -> None:
        """Watch the descriptor. Celery calls this again after each lost connection."""
        # The prefork pool, which alone has the semaphore, reports in the loop itself.
        if hasattr(hub, "_waker") or worker.pool.uses_semaphore:
            return
        if self.descriptor is None:
            descriptor = self.descriptor = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
            call_soon = hub.call_soon

            @functools.wraps(call_soon)
            def call_and_wake(callback: Any, *args: Any) -> Any:
                promise = call_soon(callback, *args)
                os.eventfd_write(descriptor, 1)
                return promise

            hub.call_soon = call_and_wake
        hub.add_reader(self.descriptor, os.eventfd_read, self.descriptor)


# --- Connections ---


def wait_for_busy_redis() -> None:
    """Take a Redis that is busy with a long script, or whose disk is full, for one that is away; redis-py does so while it loads its data.

    It answers BUSY until the script ends or is killed, and MISCONF to all that writes and even to PING until there is room. Either would
    end each worker. Can go when redis-py does so.
    """
    BaseParser.EXCEPTION_CLASSES |= dict.fromkeys(("BUSY", "MISCONF"), BusyLoadingError)


def declare_delays_once() -> None:
    """Let a worker have what delays messages declared by one node of RabbitMQ, whichever answers.

    Celery (celery/worker/consumer/delayed_delivery.py, start) has each node declare it, and asks one that is down four times: a worker
    takes up to a minute to start while a host is away. Can go when it stops at the first one that has.
    """
    with suppress(ImportError):  # Celery 5.4
        from celery.worker.consumer.delayed_delivery import DelayedDelivery

        DelayedDelivery._validate_broker_urls = lambda _, urls: {urls if isinstance(urls, str) else ";".join(urls)}


def keep_events() -> None:
    """Let an event that the broker does not take now wait in its worker's buffer.

    Celery's heartbeat (celery/worker/heartbeat.py, _send) waits for the broker for ever, in the loop that would see that the worker is
    to stop. Can go when it does not.

    An event that the broker will never take is dropped: Celery would send it again with each later one.
    """
    publish = EventDispatcher._publish

    def publish_or_drop(producer: Any, *arguments: Any, **options: Any) -> None:
        try:
            producer.publish(*arguments, **options)
        except Exception as error:
            if not is_permanent(error):
                raise
            logger.warning("Dropped an event that the broker rejected: %s: %s", type(error).__name__, error)

    @functools.wraps(publish)
    def publish_once(dispatcher: Any, event: Any, producer: Any, routing_key: str, **_: Any) -> None:
        if producer is not None and dispatcher.buffer_while_offline:
            producer = SimpleNamespace(publish=functools.partial(publish_or_drop, producer))
        publish(dispatcher, event, producer, routing_key)

    EventDispatcher._publish = publish_once


# --- Giving up ---


# --- Countdowns ---
