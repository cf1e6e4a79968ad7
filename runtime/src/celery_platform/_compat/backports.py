"""What differs between the versions of Celery and kombu that applications may pin: 5.4 to 5.7.

Most of what is guarded elsewhere is in all of them. For kombu's transport for Redis, see kombu_redis.py.
"""

from __future__ import annotations

import functools
import os
from collections import deque
from collections.abc import Callable
from typing import Any

from celery import Celery, bootsteps

from celery_platform._compat import celery54_delays
from celery_platform._core import patches
from celery_platform.settings import Settings


def install(app: Celery, settings: Settings) -> None:
    """Let all supported versions do what the rest of this package asks of them."""
    if settings.uses_rabbitmq and patches.DELAYED_SEND.is_needed:
        celery54_delays.install(app)
    defer_unsubscribe()


def install_worker(app: Celery) -> None:
    """Add the backports that only a worker needs."""
    keep_running_tasks()
    remember_loop()
    keep_time_limits()
    if patches.HUB_WAKE_UP.is_needed:
        app.steps["worker"].add(WakeLoop)


def keep_running_tasks() -> None:
    """Let a worker hear of the end of tasks that ran when it lost its broker.

    Before 5.6.3, its pool of processes forgets them (celery/concurrency/asynpool.py, flush): they are not acknowledged, and run again
    when the worker has stopped.
    """
    patches.POOL_FLUSH.apply(_keeping_running_jobs)


def _keeping_running_jobs(flush: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(flush)
    def flush_others(pool: Any) -> None:
        running = {number: job for number, job in pool._cache.items() if job._accepted}
        flush(pool)
        pool._cache.update({number: job for number, job in running.items() if not job.ready()})

    return flush_others


def remember_loop() -> None:
    """Let a pool of processes know its event loop, as it does since 5.7: limits.py needs it to end a task."""
    patches.POOL_EVENT_LOOP.apply(_remembering_loop)


def _remembering_loop(register: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(register)
    def register_and_remember(handler: Any, hub: Any) -> None:
        handler._hub = hub
        register(handler, hub)

    return register_and_remember


def keep_time_limits() -> None:
    """Let time limits hold for tasks that ran when their worker lost its broker.

    Before 5.7, the worker then clears its timer, which has those limits, too (on_close in celery/worker/consumer/consumer.py, 5.4; asynloop
    in celery/worker/loops.py, 5.6.3).
    """
    patches.TIMER_CLEAR.apply(_keeping_time_limits)


def _keeping_time_limits(clear: Callable[..., Any]) -> Callable[..., Any]:
    # Not at the top, because producers import this module.
    from celery.concurrency.asynpool import AsynPool

    @functools.wraps(clear)
    def clear_others(timer: Any) -> None:
        # The pool enters again what it repeats, which is a function here and no method of it (Timer.call_repeatedly).
        limits = [item for item in timer._queue if isinstance(getattr(item.entry.fun, "__self__", None), AsynPool)]
        clear(timer)
        timer._queue.extend(sorted(limits))

    return clear_others


def defer_unsubscribe() -> None:
    """Let nobody who sends a task or waits for a result hang for ever when Python collects another result meanwhile.

    Before 5.7, a result unsubscribes when it is collected (cancel_for in celery/backends/redis.py), even in the midst of a command on
    the same connection. redis-py 5.3, which Celery 5.4 gets, then waits for a lock that this thread holds. Here the next command does so.
    """

    def cancel_for(consumer: Any, task_id: str) -> None:
        key = consumer._get_key_for_task(task_id)
        if key in consumer.subscribed_to:
            consumer.subscribed_to.discard(key)
            vars(consumer).setdefault("collected", deque()).append(key)

    def unsubscribe_before(command: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(command)
        def unsubscribe_and_run(consumer: Any, *arguments: Any, **options: Any) -> Any:
            collected = vars(consumer).get("collected")
            if collected and consumer._pubsub:
                with consumer.reconnect_on_error():
                    consumer._pubsub.unsubscribe(*(collected.popleft() for _ in range(len(collected))))
            return command(consumer, *arguments, **options)

        return unsubscribe_and_run

    patches.RESULT_CANCEL.apply(lambda _: cancel_for)
    patches.RESULT_SUBSCRIBE.apply(unsubscribe_before)
    patches.RESULT_DRAIN.apply(unsubscribe_before)


class WakeLoop(bootsteps.StartStopStep):
    """Wakes the event loop when a thread or greenlet of the pool has an acknowledgement for it.

    Before 5.7, kombu (kombu/asynchronous/hub.py, call_soon) sleeps on for a second or more, and the finished task's slot stays empty
    until then. Can go with support for kombu 5.6.
    """

    requires = ("celery.worker.components:Pool",)
    descriptor: int | None = None

    def register_with_event_loop(self, worker: Any, hub: Any) -> None:
        """Watch the descriptor. Celery calls this again after each lost connection."""
        # The prefork pool, which alone has the semaphore, reports in the loop itself.
        if worker.pool.uses_semaphore:
            return
        if self.descriptor is None:
            descriptor = self.descriptor = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
            call_soon = hub.call_soon

            @functools.wraps(call_soon)
            def call_and_wake(callback: Any, *args: Any) -> Any:
                promise = call_soon(callback, *args)
                os.eventfd_write(descriptor, 1)
                return promise

            patches.HUB_WAKE_UP.set(hub, call_and_wake)
        hub.add_reader(self.descriptor, os.eventfd_read, self.descriptor)
