"""The exchange for beat's reports and the workers' successes. Unlike Celery's event exchange, producers cannot publish to it."""

from __future__ import annotations

from typing import Any

from celery.events import get_exchange
from kombu.connection import Connection

from celery_platform._core import layout

EXCHANGE = layout.PERIODIC_EVENTS


def periodic_exchange(connection: Connection) -> Any:
    """Return the exchange, with the type that the broker needs for events."""
    return get_exchange(connection, name=EXCHANGE)
