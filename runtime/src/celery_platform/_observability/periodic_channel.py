"""The exchange for beat's reports and the workers' successes. Unlike Celery's event exchange, producers cannot publish to it."""

from __future__ import annotations

import math
import time
from typing import Any

from celery import Celery, bootsteps
from celery.events import get_exchange
from kombu.connection import Connection

from celery_platform._core import layout

EXCHANGE = layout.PERIODIC_EVENTS
#: The key of `inspect stats` by which a worker announces that its release uses EXCHANGE.
STATS_KEY = "periodic_exchange"
#: Seconds to wait for the workers' replies, and for which the result is reused.
REPLY_TIMEOUT, SURVEY_INTERVAL = 1, 30


def periodic_exchange(connection: Connection) -> Any:
    """Return the exchange, with the type that the broker needs for events."""
    return get_exchange(connection, name=EXCHANGE)


class PeriodicAnnouncement(bootsteps.StartStopStep):
    """Adds STATS_KEY to a worker's statistics."""

    def info(self, parent: Any) -> dict[str, str]:
        """Return the announcement."""
        return {STATS_KEY: EXCHANGE}


class ReleaseSurvey:
    """Finds out whether 0.3.0 or earlier still runs, and so reports through Celery's event exchange. Producers cannot forge the answer."""

    def __init__(self, app: Celery) -> None:
        self.app, self.found, self.asked = app, False, -math.inf

    def has_older_workers(self) -> bool:
        """Return whether any worker lacks the announcement. If none replies, the previous answer stands. Raises the broker's errors."""
        if time.monotonic() - self.asked >= SURVEY_INTERVAL:
            self.asked = time.monotonic()
            if replies := self.app.control.inspect(timeout=REPLY_TIMEOUT).stats():
                self.found = any(STATS_KEY not in stats for stats in replies.values())
        return self.found
