"""Publishes tasks: gives up in time when the broker does not take one, and lets a countdown of any length arrive with RabbitMQ.

Both guard against defects of Celery and kombu 5.7.0; each says where that is, and when it can go.
"""

from __future__ import annotations

import functools
import logging
import math
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from celery import Celery, signals
from celery.exceptions import QueueNotFound
from celery.utils.time import maybe_make_aware
from kombu.exceptions import OperationalError

from celery_platform._brokers import routing
from celery_platform._brokers.options import publish_policy
from celery_platform._compat.delayed_delivery import (
    bind_queue_to_native_delayed_delivery_exchange,
    declare_native_delayed_delivery_exchanges_and_queues,
)
from celery_platform._core import patches
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.publishing")


#: What says how long to wait for a broker.
RETRY_OPTIONS = frozenset({"max_retries", "interval_start", "interval_step", "interval_max"})


def install(app: Celery, settings: Settings) -> None:
    """Guard what an application publishes. Comes before whatever else wraps `app.send_task`."""
    if settings.uses_rabbitmq:
        fix_delayed_delivery(app, settings.declare_queues)
        if settings.declare_queues and patches.DELAYED_SEND.is_needed:
            # Workers of later versions do this themselves.
            signals.worker_init.connect(lambda **_: declare_delays(app), weak=False)
    if not settings.broker_url.startswith("memory"):
        limit_publish_time(app, settings.publish_timeout)


def limit_publish_time(app: Celery, seconds: float) -> None:
    """Let a task that the broker does not take in so many seconds be an error for its sender, and not earlier.

    kombu counts tries only (kombu/connection.py, ensure). With RabbitMQ each may wait for its confirmation, which takes half an
    hour where most nodes of a cluster are gone, or be refused at once by all nodes, which takes moments while they restart; with
    Redis each may wait for a host that does not answer, or be refused at once while there is no master. And the first connection is
    not tried again at all after four seconds (default_channel). The last try may end later, by the time for a connection and an
    answer, or a confirmation. Can go when kombu takes a time as well.
    """
    send = app.send_task

    @functools.wraps(send)
    def send_task(*args: Any, retry_policy: dict[str, Any] | None = None, **options: Any) -> Any:
        # The application's own policy holds. A seventh positional argument is the caller's producer.
        if app.conf.task_publish_retry_policy != publish_policy(seconds) or len(args) > 6:
            return send(*args, retry_policy=retry_policy, **options)
        producer = options.pop("producer", None) or options.pop("publisher", None)
        end = time.monotonic() + seconds

        def check(error: Exception, interval: float) -> None:
            if time.monotonic() > end:
                raise OperationalError(f"The broker did not accept the task: {error}") from error

        policy = app.conf.task_publish_retry_policy | {"errback": check, "max_retries": None} | (retry_policy or {})
        if options.get("connection") or not options.get("retry", app.conf.task_publish_retry):
            return send(*args, retry_policy=policy, producer=producer, **options)
        with app.producer_or_acquire(producer) as connected:
            connected.connection.ensure_connection(**{name: policy[name] for name in (RETRY_OPTIONS | {"errback"}) & policy.keys()})
            return send(*args, retry_policy=policy, producer=connected, **options)

    patches.SEND_TASK.set(app, send_task)


def fix_delayed_delivery(app: Celery, declares: bool = True) -> None:
    """Let a countdown or ETA of any length arrive, no earlier than asked for.

    With quorum queues (celery/app/base.py, send_task):
    - one of less than a second is a ValueError, as a delay is cut to whole seconds. Here it is a second.
      Can go when calculate_routing_key takes 0.
    - an exchange is ignored: the message goes to the queue of the route. Here the queue that it stands for is found
      (queues.py), and one of others is an error. Can go when Celery 5.7.0's KeyError for routes without a queue is fixed.
    - a retry goes to the exchange that its message came by, which is the last of the delays if that had one. No task is to be sent to it,
      and it leads nowhere without a delay. Here a retry goes to its queue. Can go when Celery sends a retry to the queue of its message.
    - what delays it is declared by workers only: before the first one ran, it is a 404, or lost. Here whoever sends the
      first one declares it. Can go when Celery declares it for senders.
    """
    send = app.send_task
    declare = Once(lambda: declare_delays(app))

    @functools.wraps(send)
    def send_task(
        name: str, args: Any = None, kwargs: Any = None, countdown: Any = None, eta: Any = None, *more: Any, **options: Any
    ) -> Any:
        router = routing.router_of(app)
        if not router and not options.get("queue") and (queue := routing.addressed_queue(options, app.amqp.queues)):
            options |= {"queue": queue, "exchange": None, "routing_key": None}
        delay = countdown
        if eta:
            eta = datetime.fromisoformat(eta) if isinstance(eta, str) else eta
            delay = (maybe_make_aware(eta).astimezone(UTC) - app.now().astimezone(UTC)).total_seconds()
        if delay and delay > 0:
            # Celery looks at the clock again: an ETA in 1.0001 seconds is one of less than a second by then.
            if delay < (2 if eta else 1):
                countdown, eta = math.ceil(delay), None
            if not options.get("retries") and not (router and router.resolves(options)):
                _check_exchange(options)
            # In a task, its worker has.
            if declares and app.current_worker_task is None:
                declare()
        return send(name, args, kwargs, countdown, eta, *more, **options)

    patches.SEND_TASK.set(app, send_task)


def _check_exchange(options: dict[str, Any]) -> None:
    if options.get("exchange") and not options.get("queue"):
        exchange = getattr(options["exchange"], "name", options["exchange"])
        raise QueueNotFound(
            f"A countdown or ETA requires a declared queue, but exchange {exchange!r} "
            f"with routing key {options.get('routing_key')!r} does not match one"
        )


class Once:
    """Does a thing once in a process, unless it fails."""

    def __init__(self, do: Callable[[], None]) -> None:
        self.do = do
        self.done = False
        self.lock = threading.Lock()

    def __call__(self) -> None:
        """Do it, if it is not done."""
        if not self.done:
            with self.lock:
                if not self.done:
                    self.do()
                    self.done = True


def declare_delays(app: Celery) -> None:
    """Declare what delays messages, and all queues that they may be for.

    Who may not declare is left to what is there: without it, publishing is an error.

    Raises:
        OperationalError: if the broker cannot be reached; it is waited for as for publishing.
    """
    policy = app.conf.task_publish_retry_policy
    with app.connection_for_write() as connection:
        connection.ensure_connection(**{name: policy[name] for name in RETRY_OPTIONS & policy.keys()})
        try:
            declare_native_delayed_delivery_exchanges_and_queues(connection, "quorum")
            for queue in app.amqp.queues.values():
                queue(connection.default_channel).declare()
                bind_queue_to_native_delayed_delivery_exchange(connection, queue)
        except connection.channel_errors as error:
            logger.info("This process cannot declare the delayed delivery exchanges and queues: %s", error)
        except connection.connection_errors as error:
            raise OperationalError(str(error)) from error
