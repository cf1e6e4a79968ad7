"""Wraps `app.send_task` to enforce the publish timeout, and to deliver countdowns of any length on RabbitMQ.

Both wrappers work around defects of Celery and kombu 5.7.0.
"""

from __future__ import annotations

import functools
import logging
import math
import operator
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from datetime import UTC, datetime
from typing import Any

from celery import Celery, signals
from celery.exceptions import QueueNotFound
from celery.local import PromiseProxy
from celery.utils.time import maybe_make_aware
from kombu.exceptions import LimitExceeded, OperationalError
from kombu.messaging import Producer

from celery_platform._brokers import app_routing, message_limits, routing, writes
from celery_platform._brokers.options import publish_policy
from celery_platform._compat import extensions
from celery_platform._compat.delayed_delivery import (
    bind_queue_to_native_delayed_delivery_exchange,
    declare_native_delayed_delivery_exchanges_and_queues,
)
from celery_platform._core import patches, patching, task_signals
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.publishing")


#: The keys of a retry policy that control how long to wait for the broker.
RETRY_OPTIONS = frozenset({"max_retries", "interval_start", "interval_step", "interval_max"})
PRODUCER_OPTIONS = ("producer", "publisher")


def install(app: Celery, settings: Settings) -> None:
    """Wrap an application's `send_task`."""
    if settings.uses_rabbitmq:
        fix_delayed_delivery(app, settings.declare_queues)
        if settings.declare_queues and patches.DELAYED_SEND.is_needed:
            # From Celery 5.5, workers declare the delay queues themselves.
            signals.worker_init.connect(lambda **_: declare_delays(app), weak=False)
    if not settings.broker_url.startswith("memory"):
        limit_publish_time(app, settings.publish_timeout)


def limit_publish_time(app: Celery, seconds: float) -> None:
    """Make `send_task` raise OperationalError if the broker has not accepted the task after `seconds`, and not earlier.

    The error is an `OutcomeUnknown` if the task may still run.

    kombu only counts attempts (kombu/connection.py, ensure), whose duration varies widely. On RabbitMQ, each attempt may wait for its
    confirmation, which adds up to half an hour if most nodes are down, or be refused immediately while all nodes restart. On Redis, each
    may wait for an unresponsive host, or be refused immediately while there is no master. The first connection is not retried at all
    after four seconds (default_channel).
    """
    # This is called inside the producer's block, so that an interrupted connection is closed.
    call = task_signals.propagating(operator.call)
    acquire, default_policy = app.producer_or_acquire, publish_policy(seconds)

    def prepare(given: dict[str, Any] | None) -> tuple[dict[str, Any], float]:
        policy = app.conf.task_publish_retry_policy
        # The application's own policy takes precedence.
        is_limited = policy == default_policy
        policy = (policy | {"max_retries": None} if is_limited else dict(policy or {})) | (given or {})
        policy["errback"] = functools.partial(_on_error, policy.get("errback"))
        return policy, seconds if is_limited else math.inf

    def send_within_timeout(send: extensions.SendTask, /, *args: Any, retry_policy: dict[str, Any] | None = None, **options: Any) -> Any:
        policy, limit = prepare(retry_policy)
        with writes.Write(limit):
            # A seventh positional argument is the caller's producer.
            if len(args) > 6 or options.get("connection"):
                return call(send, *args, retry_policy=policy, **options)
            given = given_producer(options)
            options = {name: value for name, value in options.items() if name not in PRODUCER_OPTIONS}
            with nullcontext(given) if given else pooled_producer(app) as producer:
                if limit < math.inf and not producer.connection.connected:
                    _connect(producer.connection, policy, options.get("retry", app.conf.task_publish_retry))
                return call(send, *args, retry_policy=policy, producer=producer, **options)

    @functools.wraps(acquire)
    def producer_or_acquire(producer: Any = None) -> Any:
        if producer is None and seconds and app.conf.task_publish_retry_policy == default_policy:
            return _producer_on_demand(app, seconds)
        return acquire(producer)

    class TrackedSender(extensions.Wrapper):
        def _create_task_sender(self) -> Callable[..., Any]:
            publish = super()._create_task_sender()

            def send_task_message(producer: Any, name: str, message: Any, *args: Any, **options: Any) -> Any:
                if writes.current() is None:
                    # Apply the timeout here if the wrapper of `send_task` has not.
                    # A producer's first `send_task` may load the configuration, and so start before that wrapper exists.
                    options["retry_policy"], limit = prepare(options.get("retry_policy"))
                    with writes.Write(limit):
                        return send_task_message(producer, name, message, *args, **options)
                if not getattr(producer.connection.transport, "records_writes", False):
                    # Assume that the message is sent, because kombu's own transports do not report whether a failed attempt has sent it.
                    writes.record_sent(message[1].get("correlation_id"))
                return publish(producer, name, message, *args, **options)

            return send_task_message

    extensions.wrap_send_task(app, send_within_timeout)
    patches.ACQUIRE_PRODUCER.set(app, producer_or_acquire)
    patching.require(app.amqp, "_create_task_sender")
    extensions.extend_sender(app, TrackedSender)


def publish_internal(app: Celery, queue_name: str, message: Any) -> None:
    """Publish a message from `as_task_v2` without the application's routes, publish receivers and options for tasks.

    Raises:
        OperationalError: if the broker has not accepted it within the publish timeout.
    """
    settings = app_routing.settings_of(app)
    queue = routing.declared_queue(queue_name, settings)
    policy = publish_policy(settings.publish_timeout) | {"max_retries": None, "errback": writes.check}
    options = {
        "exchange": queue.exchange.name if settings.uses_rabbitmq else "",
        "routing_key": queue_name,
        "declare": [queue],
        "serializer": app.conf.task_serializer,
        # The message can contain a task's arguments, which may fit the broker's limit only if they are compressed.
        "compression": app.conf.task_compression,
        "delivery_mode": 2,
        "mandatory": True,
    }
    with (
        message_limits.sending_task(),
        writes.Write(settings.publish_timeout),
        pooled_producer(app) as producer,
        producer.connection._reraise_as_library_errors(),
    ):
        producer.publish(message.body, headers=message.headers, retry=True, retry_policy=policy, **options, **message.properties)


def _connect(connection: Any, policy: dict[str, Any], retry: bool) -> None:
    # Even without `retry`, kombu tries to connect for this long.
    timeout = None if retry else connection.transport_options.get("connect_retries_timeout", connection.connect_timeout)
    connection.ensure_connection(timeout=timeout, **{name: policy[name] for name in (RETRY_OPTIONS | {"errback"}) & policy.keys()})


def _on_error(errback: Callable[[Exception, float], None] | None, error: Exception, interval: float) -> None:
    if errback:
        errback(error, interval)
    writes.check(error, interval)


class _Producer(Producer):
    def maybe_declare(self, entity: Any, retry: bool = False, **retry_policy: Any) -> Any:
        # This shortcut saves time. kombu makes the same test, but first copies the queue and its exchange, which is a tenth of the cost of
        # a publish.
        connection = self.channel.connection
        if entity and connection and entity.can_cache_declaration and hash(entity) in connection.client.declared_entities:
            return False
        return super().maybe_declare(entity, retry, **retry_policy)  # type: ignore[no-untyped-call]


@contextmanager
def pooled_producer(app: Celery, timeout: float = threading.TIMEOUT_MAX) -> Iterator[Any]:
    """Yield a producer with a connection from the application's pool.

    kombu's producer pool waits for a connection indefinitely. It also replaces the connection after any error, but RabbitMQ keeps a blocked
    connection open until the alarm ends, so that each failed publish would leak one.

    Raises:
        OperationalError: if no connection is free after `timeout` seconds, or at the deadline of the current write.
    """
    pool, configured = app.producer_pool, app.conf.get("broker_pool_acquire_timeout")
    try:
        connection = pool.connections.acquire(block=True, timeout=writes.limit(timeout if configured is None else min(timeout, configured)))
    except LimitExceeded as error:
        raise OperationalError(f"The broker did not accept the task: all {pool.limit} pooled connections are in use") from error
    try:
        yield (_Producer if pool.Producer is Producer else pool.Producer)(connection)
    except BaseException as error:
        if not (isinstance(error, OperationalError) and connection.connected and getattr(connection.connection, "blocked", False)):
            connection.collect()
        raise
    finally:
        was_exhausted = pool.limit and pool.connections._resource.empty()
        connection.release()
        if was_exhausted:
            # Let a waiting greenlet or thread take the connection. Otherwise, a sender in a loop would take it again first.
            time.sleep(0)


class _OnDemand(PromiseProxy):
    """A proxy that acquires a pooled producer only when the caller accesses it. Until then, each task borrows its own connection."""


@contextmanager
def _producer_on_demand(app: Celery, timeout: float) -> Iterator[Any]:
    with ExitStack() as stack:
        yield _OnDemand(lambda: stack.enter_context(pooled_producer(app, timeout)))


def given_producer(options: dict[str, Any]) -> Any:
    """Return the producer that the options of `send_task` prescribe, or None if any pooled producer will do."""
    given = next((options[name] for name in PRODUCER_OPTIONS if options.get(name) is not None), None)
    return None if type(given) is _OnDemand and not given.__evaluated__() else given


def fix_delayed_delivery(app: Celery, declares: bool = True) -> None:
    """Make a countdown or ETA of any length arrive, and not early.

    With quorum queues, Celery has these defects (celery/app/base.py, send_task):

    - A delay is truncated to whole seconds, so one below a second raises ValueError. It is rounded up here.
      Can be removed when calculate_routing_key accepts 0.
    - An exchange is ignored, and the message goes to the route's queue. Here the exchange is resolved to its queue (routing.py), and an
      unknown exchange is an error. Can be removed when Celery 5.7.0's KeyError for routes without a queue is fixed.
    - A retry is published to the exchange that delivered its message. For a delayed message that is the last delay exchange, which must
      not be published to and routes nowhere without a delay. Here a retry goes to its queue. Can be removed when Celery does the same.
    - Only workers declare the delay queues, so before the first worker has run, a delayed task fails with a 404 or is lost. Here the
      sender declares them before its first delayed task, if `declares` is set. Can be removed when Celery declares them for senders.
    """
    declare = Once(lambda: declare_delays(app))

    def delay_and_send(
        send: extensions.SendTask,
        /,
        name: str,
        args: Any = None,
        kwargs: Any = None,
        countdown: Any = None,
        eta: Any = None,
        *rest: Any,
        **options: Any,
    ) -> Any:
        router = app_routing.router_of(app)
        if not router and not options.get("queue") and (queue := routing.addressed_queue(options, app.amqp.queues)):
            options |= {"queue": queue, "exchange": None, "routing_key": None}
        delay = countdown
        if eta:
            eta = datetime.fromisoformat(eta) if isinstance(eta, str) else eta
            delay = (maybe_make_aware(eta).astimezone(UTC) - app.now().astimezone(UTC)).total_seconds()
        if delay and delay > 0:
            # Celery reads the clock again, and by then an ETA in 1.0001 seconds is less than a second away.
            if delay < (2 if eta else 1):
                countdown, eta = math.ceil(delay), None
            if not options.get("retries") and not (router and router.resolves(options)):
                _check_exchange(options)
            # Inside a task, the worker has already declared the delay queues.
            if declares and app.current_worker_task is None:
                declare()
        return send(name, args, kwargs, countdown, eta, *rest, **options)

    extensions.wrap_send_task(app, delay_and_send)


def _check_exchange(options: dict[str, Any]) -> None:
    if options.get("exchange") and not options.get("queue"):
        exchange = getattr(options["exchange"], "name", options["exchange"])
        raise QueueNotFound(
            f"A countdown or ETA requires a declared queue, but exchange {exchange!r} "
            f"with routing key {options.get('routing_key')!r} does not match one"
        )


class Once:
    """Calls a function until it has succeeded once in this process."""

    def __init__(self, do: Callable[[], None]) -> None:
        self.do = do
        self.done = False
        self.lock = threading.Lock()

    def __call__(self) -> None:
        """Call the function, unless it has already succeeded."""
        if self.done:
            return
        if not self.lock.acquire(timeout=writes.limit(threading.TIMEOUT_MAX)):
            raise OperationalError("The broker did not accept the task: another thread is still declaring the queues")
        try:
            if not self.done:
                self.do()
                self.done = True
        finally:
            self.lock.release()


def declare_delays(app: Celery) -> None:
    """Declare the delay exchanges and queues, and declare and bind all task queues.

    A missing permission is only logged. The process then relies on existing declarations, and publishing fails if there are none.

    Raises:
        OperationalError: if the broker is still unreachable after the retries of the publish policy.
    """
    policy = app.conf.task_publish_retry_policy
    with app.connection_for_write() as connection:
        connection.ensure_connection(errback=writes.check, **{name: policy[name] for name in RETRY_OPTIONS & policy.keys()})
        try:
            declare_native_delayed_delivery_exchanges_and_queues(connection, "quorum")
            for queue in app.amqp.queues.values():
                queue(connection.default_channel).declare()
                bind_queue_to_native_delayed_delivery_exchange(connection, queue)
        except connection.channel_errors as error:
            logger.info("This process cannot declare the delayed delivery exchanges and queues: %s", error)
        except connection.connection_errors as error:
            raise OperationalError(str(error)) from error
