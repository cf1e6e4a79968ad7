"""Results while their backend is away, as in a failover: none is lost by who stores it, nor missed by who waits for it.

Owns a patch of `ResultConsumer._reconnect_pubsub` (celery/backends/redis.py, 5.7.0), which looks for results before it subscribes to
them: who waits is not told of one that is stored in between. Can go when Celery looks once it has subscribed.

Also owns patches of `RedisBackend._set` and `_store_result`, which take a result that is too large for Redis for a lost connection,
and of `ResultConsumer.drain_events`, `RedisBackend.delete` and `add_to_chord`, for a failover behind one endpoint (failover.py).
"""

from __future__ import annotations

import functools
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from celery import Celery, signals, states
from celery.backends.redis import RedisBackend, ResultConsumer

from celery_platform import failover, versions
from celery_platform.leases import passes
from celery_platform.messages import LONGEST_ERROR, LONGEST_TRACEBACK, shortened
from celery_platform.refusals import TooLarge, within_redis_limits
from celery_platform.settings import Settings

#: Tries, and the most milliseconds between two; Celery begins with 10, doubles them, and takes a random part of each
#: (celery/utils/time.py). About half a minute in all, where Sentinel takes 6 to 20 seconds for a failover.
RETRIES = {"always_retry": True, "max_retries": 20, "max_sleep_between_retries_ms": 4000}


def install(app: Celery, settings: Settings) -> None:
    """Let whatever runs a task try again to store a state or a result; miss none.

    The consumer of a worker must not wait, nor who looks for a result. Each thread has a backend object of its own, unless the application
    sets `result_backend_thread_safe`: the pools without processes then share it with the consumer, and do not retry.
    """

    def in_pool_process(**_: Any) -> None:
        keep_trying(app.backend)

    def before_task(task: Any, **_: Any) -> None:
        # This also reaches threads, greenlets and tasks with their own backend. An eager task runs in its caller.
        if not task.request.is_eager and not task.backend.thread_safe:
            keep_trying(task.backend)

    signals.worker_process_init.connect(in_pool_process, weak=False)
    signals.task_prerun.connect(before_task, weak=False)
    # Every application of a process calls this.
    if not hasattr(ResultConsumer._reconnect_pubsub, "looks_again"):
        look_after_reconnect()
    follow_failovers()
    refuse_large_results()


def keep_trying(backend: Any) -> None:
    """Make a backend object retry while its server is unavailable. The application's `result_backend_*` retry settings are kept."""
    if "exception_safe_to_retry" in vars(backend):
        return
    backend.exception_safe_to_retry = functools.partial(_is_away, backend, backend.exception_safe_to_retry)
    if not versions.is_set(backend.app, "result_backend_always_retry"):
        vars(backend).update({name: value for name, value in RETRIES.items() if not versions.is_set(backend.app, f"result_backend_{name}")})


def look_after_reconnect() -> None:
    """Read the awaited results again once the subscription is restored."""
    reconnect = ResultConsumer._reconnect_pubsub

    @functools.wraps(reconnect)
    def reconnect_and_look(consumer: ResultConsumer) -> None:
        consumer.demotions = failover.demotions
        reconnect(consumer)
        awaited = list(consumer.subscribed_to)
        for stored in filter(None, consumer.backend.client.mget(awaited) if awaited else ()):
            consumer.on_state_change(consumer._decode_result(stored), None)

    vars(reconnect_and_look)["looks_again"] = True
    ResultConsumer._reconnect_pubsub = reconnect_and_look


@functools.cache
def follow_failovers() -> None:
    """Move a waiter's subscription from a demoted primary, which reports no error but may never publish the result.

    Also repeat the two writes that Celery does not retry, `forget()` and `replace()` in a chord, if a demoted primary refused them.
    """
    drain_events = ResultConsumer.drain_events

    @functools.wraps(drain_events)
    def drain_from_primary(consumer: Any, *arguments: Any, **options: Any) -> Any:
        client, now = consumer.backend.client, time.monotonic()
        if consumer.subscribed_to and now >= getattr(consumer, "next_role_check", now) and failover.is_watched(client):
            consumer.next_role_check = now + failover.CHECK_INTERVAL
            with consumer.reconnect_on_error():
                failover.require_primary(client)
                # The subscription has its own connection, which stays behind when another one reconnects.
                if getattr(consumer, "demotions", 0) != failover.demotions:
                    raise failover.Demoted("The subscription is older than the latest failover.")
        return drain_events(consumer, *arguments, **options)

    def repeating(write: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(write)
        def write_to_primary(*arguments: Any, **options: Any) -> Any:
            with suppress(failover.Demoted):
                return write(*arguments, **options)
            return write(*arguments, **options)

        return write_to_primary

    ResultConsumer.drain_events = drain_from_primary
    RedisBackend.delete, RedisBackend.add_to_chord = repeating(RedisBackend.delete), repeating(RedisBackend.add_to_chord)


@functools.cache
def refuse_large_results() -> None:
    """Let a task whose result is too large for Redis fail at once; store a failure that is too large with a shorter text."""
    set_value, store_result = RedisBackend._set, RedisBackend._store_result

    @functools.wraps(set_value)
    def set_within_limits(backend: Any, key: Any, value: Any, *arguments: Any, **options: Any) -> Any:
        size = len(value) if isinstance(value, str | bytes) else 0
        return within_redis_limits(backend.client, size, lambda: set_value(backend, key, value, *arguments, **options))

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
    if not isinstance(backend, RedisBackend):
        return _django_lost_connection(backend, error) or _sqlalchemy_lost_connection(error) or cannot_be_reached(error)
    if not passes(error):
        # Celery 5.4 takes no error of Redis for temporary.
        return isinstance(error, backend.connection_errors) or cannot_be_reached(error)
    backend.client.connection_pool.disconnect()
    return True


def _django_lost_connection(backend: Any, error: Exception) -> bool:
    """Return whether django-celery-results has lost its database, and close the broken connection so that Django opens a new one."""
    db: Any = sys.modules.get("django.db")
    model = getattr(backend, "TaskModel", None)
    if db is None or model is None or not isinstance(error, db.OperationalError | db.InterfaceError):
        return False
    lost = False
    for alias in {db.router.db_for_write(model), db.router.db_for_read(model)}:
        connection = db.connections[alias]
        if connection.in_atomic_block:
            # The task's own transaction is lost with the connection, so the task must see the error.
            return False
        # Django raises OperationalError for other causes too, such as a missing table in SQLite.
        if connection.connection is None or not connection.is_usable():
            with suppress(db.Error):
                connection.close()
            lost = True
    return lost


def _sqlalchemy_lost_connection(error: Exception) -> bool:
    """Return whether SQLAlchemy has lost its connection, or has failed to open one, in which case the error has no statement."""
    errors: Any = sys.modules.get("sqlalchemy.exc")
    if errors is None or not isinstance(error, errors.DBAPIError):
        return False
    return bool(
        error.connection_invalidated or (isinstance(error, errors.OperationalError | errors.InterfaceError) and not error.statement)
    )
