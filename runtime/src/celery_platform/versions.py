"""What differs between the versions of Celery and kombu that applications may pin: 5.4 to 5.7.

Most of what is guarded elsewhere is in all of them. For kombu's transport for Redis, see kombu_redis.py.
"""

from __future__ import annotations

import functools
from collections import deque
from collections.abc import Callable
from typing import Any

from celery import VERSION, Celery, signals
from celery.app.utils import Settings as CelerySettings
from celery.backends.redis import ResultConsumer

from celery_platform import delays, early_binding
from celery_platform.settings import Settings

try:
    from kombu.transport.native_delayed_delivery import (
        CELERY_DELAYED_DELIVERY_EXCHANGE,
        MAX_LEVEL,
        MAX_NUMBER_OF_BITS_TO_USE,
        bind_queue_to_native_delayed_delivery_exchange,
        calculate_routing_key,
        declare_native_delayed_delivery_exchanges_and_queues,
        level_name,
    )
except ImportError:
    # kombu 5.4.
    from celery_platform.delays import (  # type: ignore[assignment]
        CELERY_DELAYED_DELIVERY_EXCHANGE,
        MAX_LEVEL,
        MAX_NUMBER_OF_BITS_TO_USE,
        bind_queue_to_native_delayed_delivery_exchange,
        calculate_routing_key,
        declare_native_delayed_delivery_exchanges_and_queues,
        level_name,
    )

__all__ = [
    "CELERY_DELAYED_DELIVERY_EXCHANGE",
    "MAX_LEVEL",
    "MAX_NUMBER_OF_BITS_TO_USE",
    "bind_queue_to_native_delayed_delivery_exchange",
    "calculate_routing_key",
    "declare_native_delayed_delivery_exchanges_and_queues",
    "install",
    "is_set",
    "level_name",
    "put",
]


def install(app: Celery, settings: Settings) -> None:
    """Let all supported versions do what the rest of this package asks of them."""
    version = (int(VERSION.major), int(VERSION.minor), int(VERSION.micro))
    if settings.uses_rabbitmq and version < (5, 5):
        delays.install(app, settings.declare_queues)
    if version < (5, 6, 3):
        signals.worker_init.connect(lambda **_: keep_running_tasks(), weak=False)
    if version < (5, 7):
        unsubscribe_later()
        signals.worker_init.connect(lambda **_: remember_loop(), weak=False)
        signals.worker_init.connect(lambda **_: keep_time_limits(), weak=False)


def keep_running_tasks() -> None:
    """Let a worker hear of the end of tasks that ran when it lost its broker.

    Before 5.6.3, its pool of processes forgets them (celery/concurrency/asynpool.py, flush): they are not acknowledged, and run again
    when the worker has stopped.
    """
    from celery.concurrency.asynpool import AsynPool

    flush = AsynPool.flush

    @functools.wraps(flush)
    def flush_others(pool: Any) -> None:
        running = {number: job for number, job in pool._cache.items() if job._accepted}
        flush(pool)
        pool._cache.update({number: job for number, job in running.items() if not job.ready()})

    AsynPool.flush = flush_others


def remember_loop() -> None:
    """Let a pool of processes know its event loop, as it does since 5.7: limits.py needs it to end a task."""
    from celery.concurrency.asynpool import ResultHandler

    register = ResultHandler.register_with_event_loop

    @functools.wraps(register)
    def register_and_remember(handler: Any, hub: Any) -> None:
        handler._hub = hub
        register(handler, hub)

    ResultHandler.register_with_event_loop = register_and_remember


def keep_time_limits() -> None:
    """Let time limits hold for tasks that ran when their worker lost its broker.

    Before 5.7, the worker then clears its timer, which has those limits, too (on_close in celery/worker/consumer/consumer.py, 5.4; asynloop
    in celery/worker/loops.py, 5.6.3).
    """
    from celery.concurrency.asynpool import AsynPool
    from kombu.asynchronous.timer import Timer

    clear: Any = Timer.clear

    @functools.wraps(clear)
    def clear_others(timer: Any) -> None:
        # The pool enters again what it repeats, which is a function here and no method of it (Timer.call_repeatedly).
        limits = [item for item in timer._queue if isinstance(getattr(item.entry.fun, "__self__", None), AsynPool)]
        clear(timer)
        timer._queue.extend(sorted(limits))

    Timer.clear = clear_others  # type: ignore[method-assign]


def unsubscribe_later() -> None:
    """Let nobody who sends a task or waits for a result hang for ever when Python collects another result meanwhile.

    Before 5.7, a result unsubscribes when it is collected (cancel_for in celery/backends/redis.py), even in the midst of a command on
    the same connection. redis-py 5.3, which Celery 5.4 gets, then waits for a lock that this thread holds. Here the next command does so.
    """

    @functools.wraps(ResultConsumer.cancel_for)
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

    ResultConsumer.cancel_for = cancel_for
    for name in ("consume_from", "drain_events"):
        setattr(ResultConsumer, name, unsubscribe_before(getattr(ResultConsumer, name)))


def is_set(app: Celery, name: str) -> bool:
    """Tell whether an application sets a setting of Celery, by its new name, its old one or with a namespace.

    Before 5.7, Celery's own `conf.value_set_for` knows only the new names.
    """
    # Any access by name replaces a configuration that is still to be loaded.
    _ = app.conf["task_acks_late"]
    conf: Any = app.conf
    return name in CelerySettings({}, conf.maps[:-1], conf._keys, conf.prefix)


def put(app: Celery, values: dict[str, Any]) -> None:
    """Put settings of Celery, by their new names, over all that an application sets, also in the tasks that are bound already.

    Before 5.7, one that an application sets with a namespace (`CELERY_ACCEPT_CONTENT`, as Django projects do) wins over one without.
    """
    conf: Any = app.conf
    early_binding.update_tasks(app, values)
    # Not by `conf.update`, which makes a new router: who has the lock for that may be a thread that waits for this configuration.
    conf.changes.update(values)
    if conf.prefix:
        conf.changes.update({conf._to_keys(name)[0]: value for name, value in values.items()})
