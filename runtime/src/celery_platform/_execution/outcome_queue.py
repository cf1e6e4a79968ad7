"""Feeds the outcomes that wait in the broker (_results/postponed.py) to a worker's pool, one at a time.

Their queue is not one of the worker's task queues, so a pause does not apply to it. While the result backend is unavailable, a worker
tries one outcome every INTERVAL, however many wait.
"""

from __future__ import annotations

import logging
import time
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from amqp.exceptions import ChannelError
from celery import Celery, bootsteps
from celery.exceptions import Ignore
from celery.worker.request import Request
from kombu.messaging import Consumer as Subscription
from redis import RedisError

from celery_platform._brokers.routing import declared_queue
from celery_platform._compat import extensions
from celery_platform._core import outcomes
from celery_platform._core.constants import STORE_OUTCOME
from celery_platform._core.layout import OUTCOMES
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from celery.worker.consumer import Consumer
    from kombu.asynchronous.timer import Entry
    from kombu.message import Message

logger = logging.getLogger("celery_platform.deliveries")

#: Seconds between two attempts during an outage, and between two polls of an empty queue in Redis.
INTERVAL = 2
#: Seconds between two polls while outcomes are being stored.
BUSY_INTERVAL = 0.005


def install(app: Celery, settings: Settings) -> None:
    """Make an application's workers read the queue of outcomes."""
    if settings.uses_rabbitmq or settings.uses_redis_broker:
        reader = _SubscribingReader if settings.uses_rabbitmq else _PollingReader
        app.steps["consumer"].add(type("OutcomeReader", (reader,), {"settings": settings, "__module__": __name__}))
        extensions.add("request", _OutcomeRequest, app)


class _OutcomeRequest(Request):
    #: The earliest time (time.monotonic) of this worker's next attempt.
    next_attempt = 0.0

    def on_failure(self, exc_info: Any, *args: Any, **kwargs: Any) -> Any:
        if self.name == STORE_OUTCOME and isinstance(outcomes.exception_of(exc_info), Ignore):
            _OutcomeRequest.next_attempt = time.monotonic() + INTERVAL
        return super().on_failure(exc_info, *args, **kwargs)


class _Reader(bootsteps.StartStopStep):
    requires = ("celery.worker.consumer.tasks:Tasks",)
    settings: Settings
    consumer: Consumer
    timer: Entry | None = None

    def _later(self, seconds: float, function: Any) -> None:
        # Without an event loop, timers run in another thread, which must not use the connection.
        self.timer = self.consumer.timer.call_after(seconds, function if self.consumer.hub else partial(self.consumer.call_soon, function))

    def _run(self, message: Message) -> None:
        tasks = self.consumer.task_consumer
        message.accept = tasks.accept
        tasks.on_message(message)

    def stop(self, consumer: Consumer) -> None:
        timer, self.timer = self.timer, None
        if timer:
            timer.cancel()

    def shutdown(self, consumer: Consumer) -> None:
        self.stop(consumer)


class _PollingReader(_Reader):
    """Polls Redis. A subscription would need a thread and further connections."""

    message: Message | None = None

    def start(self, consumer: Consumer) -> None:
        self.consumer, self.message = consumer, None
        # The channel of the tasks may have a claim pending.
        self.channel = consumer.connection.channel()
        self._later(INTERVAL, self._poll)

    def _poll(self) -> None:
        if not self.timer:
            return
        started = time.monotonic()
        is_settled = self.message is None or self.message.acknowledged
        if is_settled:
            self.message = None
        if is_settled and started >= _OutcomeRequest.next_attempt:
            # The task consumer reports an outage.
            with suppress(RedisError, OSError):
                self.message = self.channel.basic_get(OUTCOMES)
            if self.message:
                self._run(self.message)
        if self.message:
            self._later(BUSY_INTERVAL if is_settled else 10 * BUSY_INTERVAL, self._poll)
        else:
            # An unresponsive Redis must rarely block the event loop.
            self._later(max(INTERVAL, 4 * (time.monotonic() - started)), self._poll)


class _SubscribingReader(_Reader):
    """Subscribes to RabbitMQ's queue, for which each poll would be a write to disk."""

    subscription: Subscription | None = None
    #: The message that waits for the next attempt.
    message: Message | None = None

    def start(self, consumer: Consumer) -> None:
        self.consumer, self.message = consumer, None
        queue = declared_queue(OUTCOMES, self.settings)
        try:
            self.subscription = Subscription(consumer.connection.channel(), [queue], on_message=self._receive, prefetch_count=1)
            self.subscription.consume()
        except ChannelError as error:
            logger.error("Cannot read the queue %s, in which outcomes wait for the result backend: %s", OUTCOMES, error)

    def _receive(self, message: Message) -> None:
        self.message = message
        self._later(max(0, _OutcomeRequest.next_attempt - time.monotonic()), self._run_waiting)

    def _run_waiting(self) -> None:
        message, self.message = self.message, None
        if message:
            self._run(message)

    def stop(self, consumer: Consumer) -> None:
        subscription, self.subscription = self.subscription, None
        with suppress(*consumer.connection_errors, *consumer.channel_errors):
            if subscription and consumer.connection and consumer.connection.connected:
                subscription.cancel()
                if self.message:
                    self.message.requeue()
        self.message = None
        super().stop(consumer)
