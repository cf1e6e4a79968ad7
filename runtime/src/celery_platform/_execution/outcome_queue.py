"""Feeds the outcomes that wait in the broker (_results/postponed.py) to a worker's pool, one at a time.

Their queue is not one of the worker's task queues, so a pause does not apply to it. While the result backend is unavailable, a worker
tries one outcome every INTERVAL, however many wait. A worker whose processes are all busy gives its outcome back after a while.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from amqp.exceptions import ChannelError
from celery import Celery, bootsteps
from celery.exceptions import Ignore
from celery.worker import state
from celery.worker.request import Request
from kombu.messaging import Consumer as Subscription
from redis import RedisError

from celery_platform._brokers.routing import declared_queue
from celery_platform._compat import extensions
from celery_platform._core import outcomes
from celery_platform._core.constants import STORE_OUTCOME
from celery_platform._core.layout import OUTCOMES
from celery_platform._dead_letters.selection import store_for
from celery_platform._execution import prefetched
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from celery.worker.consumer import Consumer
    from kombu.asynchronous.timer import Entry
    from kombu.message import Message

logger = logging.getLogger("celery_platform.deliveries")

#: Seconds between two attempts during an outage, and between two polls of an empty queue in Redis.
INTERVAL = 2
#: The fewest seconds between two polls while outcomes are being stored.
BUSY_INTERVAL = 0.005
#: Seconds for which an outcome waits for a free process of one worker.
HOLD_TIME = 4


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
    timer: Entry | None = None
    #: The message that this worker has taken.
    message: Message | None = None

    def __init__(self, consumer: Consumer, **_: object) -> None:
        super().__init__(consumer)
        self.consumer = consumer
        #: The dead letter store, which can republish a message.
        self.sender: Any = store_for(consumer.app, self.settings)

    def _later(self, seconds: float, function: Callable[[], None]) -> None:
        if self.timer:
            self.timer.cancel()
        # Without an event loop, timers run in another thread, which must not use the connection.
        self.timer = self.consumer.timer.call_after(seconds, function if self.consumer.hub else partial(self.consumer.call_soon, function))

    def _run(self, message: Message) -> None:
        tasks = self.consumer.task_consumer
        message.accept = tasks.accept
        tasks.on_message(message)

    def _give_back(self) -> None:
        """Return the message to its queue, unless its task has started."""
        if unstarted := prefetched.withdraw(self.consumer, lambda message: message is self.message):
            self.message = None
            prefetched.give_back(self.sender, OUTCOMES, unstarted)

    def stop(self, consumer: Consumer) -> None:
        timer, self.timer, self.message = self.timer, None, None
        if timer:
            timer.cancel()

    def shutdown(self, consumer: Consumer) -> None:
        self.stop(consumer)


class _PollingReader(_Reader):
    """Polls Redis. A subscription would need a thread and further connections."""

    #: When the message was taken (time.monotonic), and whether the previous poll has found one.
    taken_at, has_found = 0.0, False

    def start(self, consumer: Consumer) -> None:
        # The channel of the tasks may have a claim pending.
        self.channel = consumer.connection.channel()
        self._later(INTERVAL, self._poll)

    def _poll(self) -> None:
        if not self.timer:
            return
        started = time.monotonic()
        if self.message and self.message.acknowledged:
            self.message = None
        # The task consumer reports an outage.
        with suppress(RedisError, OSError):
            if self.message and started - self.taken_at > HOLD_TIME:
                self._give_back()
                self.has_found = False
            elif not self.message and started >= _OutcomeRequest.next_attempt:
                self._take()
        now = time.monotonic()
        if self.message:
            self._later(min(INTERVAL, max(BUSY_INTERVAL, (now - self.taken_at) / 4)), self._poll)
        else:
            # An unresponsive Redis must rarely block the event loop.
            self._later(max(INTERVAL, 4 * (now - started)), self._poll)

    def _take(self) -> None:
        is_full = len(state.reserved_requests) >= self.consumer.pool.limit
        if is_full and not self.has_found:
            # Idle workers get one round to take it.
            self.has_found = bool(self.channel._size(OUTCOMES))
            return
        self.message, self.taken_at = self.channel.basic_get(OUTCOMES), time.monotonic()
        self.has_found = bool(self.message)
        if self.message:
            self._run(self.message)


class _SubscribingReader(_Reader):
    """Subscribes to RabbitMQ's queue, for which each poll would be a write to disk."""

    subscription: Subscription | None = None
    #: Whether the message waits for the next attempt.
    is_waiting = False

    def start(self, consumer: Consumer) -> None:
        queue = declared_queue(OUTCOMES, self.settings)
        try:
            self.subscription = Subscription(consumer.connection.channel(), [queue], on_message=self._receive, prefetch_count=1)
            self.subscription.consume()
        except ChannelError as error:
            logger.error("Cannot read the queue %s, in which outcomes wait for the result backend: %s", OUTCOMES, error)

    def _receive(self, message: Message) -> None:
        self.message, self.is_waiting = message, True
        self._later(max(0, _OutcomeRequest.next_attempt - time.monotonic()), self._run_waiting)

    def _run_waiting(self) -> None:
        if self.message and self.is_waiting:
            self.is_waiting = False
            self._later(HOLD_TIME, self._give_back)
            self._run(self.message)

    def stop(self, consumer: Consumer) -> None:
        subscription, self.subscription = self.subscription, None
        with suppress(*consumer.connection_errors, *consumer.channel_errors):
            if subscription and consumer.connection and consumer.connection.connected:
                subscription.cancel()
                if self.message and self.is_waiting:
                    self.message.requeue()
        super().stop(consumer)
