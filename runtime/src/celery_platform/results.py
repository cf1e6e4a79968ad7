"""Results while their backend is away, as in a failover: none is lost by who stores it, nor missed by who waits for it.

Owns a patch of `ResultConsumer._reconnect_pubsub` (celery/backends/redis.py, 5.7.0), which looks for results before it subscribes to
them: who waits is not told of one that is stored in between. Can go when Celery looks once it has subscribed.

Also owns patches of `RedisBackend._set` and `_store_result`, which take a result that is too large for Redis for a lost connection.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from celery import Celery, signals, states
from celery.backends.redis import RedisBackend, ResultConsumer

from celery_platform.leases import passes
from celery_platform.messages import LONGEST_ERROR, LONGEST_TRACEBACK, shortened
from celery_platform.refusals import TooLarge, within_redis_limits
from celery_platform.settings import Settings

#: Tries, and the most milliseconds between two; Celery begins with 10, doubles them, and takes a random part of each
#: (celery/utils/time.py). About half a minute in all, where Sentinel takes 6 to 20 seconds for a failover.
RETRIES = {"always_retry": True, "max_retries": 20, "max_sleep_between_retries_ms": 4000}


def install(app: Celery, settings: Settings) -> None:
    """Let the processes of a worker's pool, and a worker without others, try again to store a state or a result; miss none.

    The consumer of a worker must not wait, nor who looks for a result. With the pool `threads`, nobody tries again: its threads share
    the backend with the consumer.
    """

    def keep_trying(**_: Any) -> None:
        backend = app.backend
        if not backend.always_retry:
            vars(backend).update(RETRIES, exception_safe_to_retry=functools.partial(_is_away, backend, backend.exception_safe_to_retry))

    signals.worker_process_init.connect(keep_trying, weak=False)

    reconnect = ResultConsumer._reconnect_pubsub

    @functools.wraps(reconnect)
    def reconnect_and_look(consumer: ResultConsumer) -> None:
        reconnect(consumer)
        awaited = list(consumer.subscribed_to)
        for stored in filter(None, consumer.backend.client.mget(awaited) if awaited else ()):
            consumer.on_state_change(consumer._decode_result(stored), None)

    ResultConsumer._reconnect_pubsub = reconnect_and_look
    refuse_large_results()


@functools.cache
def refuse_large_results() -> None:
    """Let a task whose result is too large for Redis fail at once; store a failure that is too large with a shorter text."""
    set_value, store_result = RedisBackend._set, RedisBackend._store_result

    @functools.wraps(set_value)
    def set_within_limits(backend: Any, key: Any, value: Any, *arguments: Any) -> Any:
        size = len(value) if isinstance(value, str | bytes) else 0
        return within_redis_limits(backend.client, size, lambda: set_value(backend, key, value, *arguments))

    @functools.wraps(store_result)
    def store_shortened(backend: Any, task_id: Any, result: Any, state: str, traceback: Any = None, *more: Any, **options: Any) -> Any:
        try:
            return store_result(backend, task_id, result, state, traceback, *more, **options)
        except TooLarge:
            if state not in states.EXCEPTION_STATES or not isinstance(result, dict):
                raise
        text = shortened(" ".join(map(str, result.get("exc_message") or ())), LONGEST_ERROR)
        traceback = traceback and shortened(str(traceback), LONGEST_TRACEBACK)
        return store_result(backend, task_id, result | {"exc_message": [text]}, state, traceback, *more, **options)

    RedisBackend._set, RedisBackend._store_result = set_within_limits, store_shortened


def _is_away(backend: Any, cannot_be_reached: Callable[[Exception], bool], error: Exception) -> bool:
    """Tell whether to try again. A master that misses its replicas may be none any more: connecting again asks Sentinel who is."""
    if not passes(error):
        return cannot_be_reached(error)
    backend.client.connection_pool.disconnect()
    return True
