"""Checks whether the broker accepts messages, before beat entrusts a task to it.

RabbitMQ reveals an alarm only to a connection that has published, and delivers that message when the alarm ends. Without a probe, each
attempt during an alarm would leave another copy of the task.
"""

from __future__ import annotations

import contextlib
import logging
import time
from typing import Any

from kombu.messaging import Producer

from celery_platform._brokers.errors import is_permanent
from celery_platform._brokers.rabbitmq import alarms
from celery_platform._observability.periodic_channel import periodic_exchange

logger = logging.getLogger("celery_platform.beat")

#: Seconds to wait for RabbitMQ's confirmation.
TIMEOUT = 5
#: Seconds after which a blocked connection is replaced, in case its node has frozen. RabbitMQ keeps the old one until the alarm ends.
BLOCKED_LIFETIME = 300


def disconnect(connection: Any) -> None:
    """Drop a kombu connection's socket, so that its next use connects to the next node."""
    with contextlib.suppress(Exception):
        connection.collect()
    connection.maybe_switch_next()


class BrokerProbe:
    """Probes the broker, and logs the start and the end of an outage."""

    def __init__(self) -> None:
        self.is_failing = False
        #: The Unix time of the latest failed check, or 0.
        self.failed_at = 0.0
        self.blocked_since: float | None = None

    def check(self, connection: Any) -> bool:
        """Return whether the broker accepts messages on a kombu connection, which is opened or reopened if necessary."""
        # The first error may only mean that an idle connection was closed.
        error = self._probe(connection) and self._probe(connection)
        if error:
            self.failed_at = time.time()
            if not self.is_failing:
                logger.warning("Periodic tasks wait until the broker accepts messages: %s: %s", type(error).__name__, error)
        elif self.is_failing:
            logger.warning("The broker accepts periodic tasks again")
        self.is_failing = error is not None
        return not self.is_failing

    def _probe(self, connection: Any) -> Exception | None:
        try:
            connection.ensure_connection(max_retries=0)
            _round_trip(connection)
        except Exception as error:
            if isinstance(error, alarms.Blocked):
                self.blocked_since = self.blocked_since or time.monotonic()
                if time.monotonic() - self.blocked_since < BLOCKED_LIFETIME:
                    return error
            self.blocked_since = None
            disconnect(connection)
            return error
        self.blocked_since = None
        return None


def _round_trip(connection: Any) -> None:
    channel = connection.default_channel
    try:
        if connection.transport.driver_type == "redis":
            channel.client.ping()
        elif connection.transport.driver_type == "amqp":
            exchange = periodic_exchange(connection)
            with alarms.no_wait():
                # An empty batch of events.
                Producer(channel, exchange, auto_declare=False).publish([], "probe", declare=[exchange], timeout=TIMEOUT)
    except Exception as error:
        # A user without permission for the probe may still be able to send tasks.
        if not is_permanent(error):
            raise
