"""Follows the periodic tasks of 0.3.0 and earlier, which reported through Celery's event exchange. Producers can publish to it."""

from __future__ import annotations

import contextlib
import json
import math
import time
from collections.abc import Callable, Iterator
from typing import Any

from amqp.exceptions import NotFound
from celery import Celery, bootsteps

from celery_platform._core import layout
from celery_platform._core.messages import MALFORMED_ERRORS

#: The key of `inspect stats` by which a worker announces that it reports through the exchange for periodic tasks.
STATS_KEY = "periodic_exchange"
#: Seconds to wait for the workers' replies, and for which the result is reused.
REPLY_TIMEOUT, SURVEY_INTERVAL = 1, 30
#: The queue of successes in 0.3.0, which monitors and producers can change.
OLD_QUEUE = layout.OLD_PERIODIC_SUCCESSES
#: The key in the report's file that marks the end of the takeover. Version 0.3.0 drops it when it rewrites the file.
MIGRATED = "migrated"


class PeriodicAnnouncement(bootsteps.StartStopStep):
    """Adds STATS_KEY to a worker's statistics."""

    def info(self, parent: Any) -> dict[str, str]:
        """Return the announcement."""
        return {STATS_KEY: layout.PERIODIC_EVENTS}


class ReleaseSurvey:
    """Finds out whether 0.3.0 or earlier still runs, and so reports through Celery's event exchange. Producers cannot forge the answer."""

    def __init__(self, app: Celery) -> None:
        self.app = app
        self.found = False
        self.asked = -math.inf

    def has_older_workers(self) -> bool:
        """Return whether any worker lacks the announcement. If none replies, the previous answer stands. Raises the broker's errors."""
        if time.monotonic() - self.asked >= SURVEY_INTERVAL:
            self.asked = time.monotonic()
            if replies := self.app.control.inspect(timeout=REPLY_TIMEOUT).stats():
                self.found = any(STATS_KEY not in stats for stats in replies.values())
        return self.found


class QueueTakeover:
    """Reads OLD_QUEUE while beat takes over from 0.3.0, and deletes it when no worker of that version is left."""

    def __init__(self, app: Celery) -> None:
        self._survey = ReleaseSurvey(app)
        self._is_pending = False

    def read_marker(self, report: bytes | None) -> None:
        """Learn from the content of the report's file whether the takeover is pending."""
        with contextlib.suppress(*MALFORMED_ERRORS):
            self._is_pending = report is not None and not json.loads(report).get(MIGRATED)

    def marker(self) -> dict[str, bool]:
        """Return the field to add to the report's file."""
        return {MIGRATED: not self._is_pending}

    @contextlib.contextmanager
    def messages(self, channel: Any, fetch: Callable[[Any, str], list[Any]], limit: int) -> Iterator[list[Any]]:
        """Yield the old queue's messages, which the block must acknowledge. Raises the broker's errors.

        Args:
            channel: A channel without unacknowledged messages, because the error for a missing queue reopens it.
            fetch: Returns messages from the queue of a given name.
            limit: The most messages that `fetch` returns.
        """
        if not self._is_pending:
            yield []
            return
        # Asked before reading, so that no older worker can add a success between the last read and the deletion.
        has_older_workers = self._survey.has_older_workers()
        try:
            messages = fetch(channel, OLD_QUEUE)
        except NotFound:
            messages = []
        yield messages
        if not has_older_workers and len(messages) < limit:
            channel.queue_delete(OLD_QUEUE)
            self._is_pending = False
