"""Receives Celery events for the exporter, and reconnects after broker failures."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from celery import Celery
from kombu.messaging import Consumer

from celery_platform._observability.event_validation import read_events

if TYPE_CHECKING:
    from kombu.connection import Connection
    from kombu.message import Message

logger = logging.getLogger("celery_platform.event_metrics")


#: Seconds without an event after which the connection is considered dead. Workers send a heartbeat every 2 seconds.
IDLE_TIMEOUT = 15
#: Seconds between connection attempts.
RETRY_INTERVAL = 1


def receive(app: Celery, take: Callable[[dict[str, Any]], None], stop: threading.Event) -> None:
    """Pass each valid event to `take` until `stop` is set. Reconnects after any error."""
    lost = False
    while not stop.is_set():
        try:
            with app.connection_for_read(heartbeat=app.conf.broker_heartbeat) as connection:
                connection.ensure_connection(timeout=IDLE_TIMEOUT)
                receiver = app.events.Receiver(connection)
                options = {
                    "on_message": _message_handler(take),
                    "on_decode_error": _message_handler(take),
                    "no_ack": True,
                    "accept": ["json"],
                }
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


def _message_handler(callback: Callable[[dict[str, Any]], None]) -> Callable[..., None]:
    # Celery's receiver is bypassed, because it shifts timestamps by the hosts' UTC offsets although they are Unix times.
    def on_message(message: Message, *_: object) -> None:
        for event in read_events(message):
            callback(event)

    return on_message


def _drain(connection: Connection, stop: threading.Event) -> None:
    """Consume messages until `stop` is set, or until none has arrived for IDLE_TIMEOUT seconds."""
    last_heartbeat = last_message = time.monotonic()
    while not stop.is_set() and time.monotonic() - last_message < IDLE_TIMEOUT:
        try:
            connection.drain_events(timeout=1)
            last_message = time.monotonic()
        except TimeoutError:
            pass
        # Also while events keep arriving, or RabbitMQ would consider this client dead.
        if time.monotonic() - last_heartbeat >= 1:
            connection.heartbeat_check()
            last_heartbeat = time.monotonic()
