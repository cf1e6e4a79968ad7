"""Reads all messages of a quorum queue, which AMQP only allows by fetching them.

A fetched message is hidden from other readers until its channel closes. RabbitMQ counts each such message as a consumer, so readers can
detect whether they have missed any. This needs no lock, and also detects the readers of earlier releases.
"""

from __future__ import annotations

import time
from typing import Any

from kombu.entity import Queue
from kombu.exceptions import OperationalError

from celery_platform.exceptions import PlatformError

#: Seconds to wait until RabbitMQ has applied acknowledgements, and between two checks.
SETTLE_TIMEOUT, SETTLE_INTERVAL = 30, 0.02


class QueueInUse(OperationalError, PlatformError):
    """Another client holds messages of a queue."""


class Snapshot:
    """All messages of a queue that is bound to a channel of its own.

    Raises:
        QueueInUse: if another client holds any of them. Close the channel before the next attempt.
    """

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self.messages: list[Any] = []
        queue.declare()
        ready, taken = self._counts()
        expected = ready
        while taken <= len(self.messages):
            self._fetch()
            ready, taken = self._counts()
            if not ready:
                break
        if taken > len(self.messages) or expected > len(self.messages):
            raise QueueInUse(f"Another client is reading the queue {queue.name}. Try again when it has finished")

    def _counts(self) -> tuple[int, int]:
        _, ready, consumers = self._queue.queue_declare(passive=True)
        return ready, consumers

    def _fetch(self) -> None:
        while message := self._queue.get(no_ack=False):
            self.messages.append(message)

    def confirm_removals(self) -> None:
        """Wait until RabbitMQ has removed the acknowledged messages. It does not reply to an acknowledgement.

        Raises:
            TimeoutError: if it has not within SETTLE_TIMEOUT.
        """
        deadline = time.monotonic() + SETTLE_TIMEOUT
        removed = sum(message.acknowledged for message in self.messages)
        while removed:
            # A fetch fails without a majority, whereas the counts would be zero.
            self._fetch()
            if self._counts()[1] <= len(self.messages) - removed:
                return
            if time.monotonic() > deadline:
                raise TimeoutError(f"The queue {self._queue.name} has not applied the acknowledgements")
            time.sleep(SETTLE_INTERVAL)
