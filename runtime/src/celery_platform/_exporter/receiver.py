"""DOCSTRING."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from typing import Any

from celery import Celery
from kombu.messaging import Consumer

from celery_platform._observability.event_validation import read_events

logger = logging.getLogger("celery_platform.event_metrics")


#: Seconds without any event after which the connection counts as dead: workers send heartbeats every 2 seconds.
IDLE_TIMEOUT = 15
#: Seconds until the next try to receive events.
RETRY_INTERVAL = 1


def receive(app: Celery, take: Callable[[Any], None], stop: threading.Event) -> None:
    """Receive events until told to stop, whatever becomes of the broker."""
    lost = False
    while not stop.is_set():
        try:
            with app.connection_for_read(heartbeat=app.conf.broker_heartbeat) as connection:
                connection.ensure_connection(timeout=IDLE_TIMEOUT)
                receiver = app.events.Receiver(connection)
                options = {"on_message": _each(take), "on_decode_error": _each(take), "no_ack": True, "accept": ["json"]}
                with Consumer(receiver.channel, [receiver.queue], **options):
                    logger.info("Receiving events from %s", connection.as_uri())
                    receiver.wakeup_workers(receiver.channel)
                    lost = False
                    _drain(connection, stop)
        except Exception as error:
            if not lost:
                logger.warning("Cannot receive events. Retrying every %s s: %s: %s", RETRY_INTERVAL, type(error).__name__, error)
            lost = True
            stop.wait(RETRY_INTERVAL)


def _each(take: Callable[[Any], None]) -> Callable[..., None]:
    # Not by the receiver itself: it moves times by the difference of the hosts' time zones, which they do not have.
    def received(message: Any, *_: Any) -> None:
        for event in read_events(message):
            take(event)

    return received


def _drain(connection: Any, stop: threading.Event) -> None:
    """Take what comes until nothing came for some time."""
    beaten = heard = time.monotonic()
    while not stop.is_set() and time.monotonic() - heard < IDLE_TIMEOUT:
        try:
            connection.drain_events(timeout=1)
            heard = time.monotonic()
        except TimeoutError:
            pass
        # Also under a stream of events, or RabbitMQ would take this end for dead.
        if time.monotonic() - beaten >= 1:
            connection.heartbeat_check()
            beaten = time.monotonic()
