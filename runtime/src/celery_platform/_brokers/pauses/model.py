"""A queue's pause, and the interface of its stores."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any, Protocol

from kombu.exceptions import OperationalError

from celery_platform._core import layout
from celery_platform._core.messages import MALFORMED_ERRORS
from celery_platform._core.text import printable
from celery_platform.exceptions import PlatformError

logger = logging.getLogger("celery_platform.pauses")

#: Characters of a pause's reason, and of the operator's name.
MAX_TEXT_LENGTH = 200
#: Seconds to wait for a reply from the broker. A worker's event loop is blocked meanwhile.
READ_TIMEOUT = 3
#: The key of a worker's `inspect stats` reply that lists its paused queues, each as a pair of its name and `Pause.since`.
STATS_KEY = "paused_queues"


class PauseFailed(OperationalError, PlatformError):
    """The broker did not store or remove a pause."""


def storage_name(queue: str) -> str:
    """Return the name of the Redis key or the RabbitMQ queue that holds a queue's pause."""
    return layout.PAUSE_PREFIX + queue


@dataclass(frozen=True)
class Pause:
    """Since when (Unix time), by whom and why a queue is paused. `since` is None if these details could not be read."""

    since: float | None = None
    by: str = ""
    reason: str = ""

    def encode(self) -> str:
        """Return the stored form."""
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, stored: str | bytes) -> Pause:
        """Parse the stored form. A malformed record is a pause without details."""
        try:
            fields = json.loads(stored)
            by, reason = (printable(fields[name][:MAX_TEXT_LENGTH], keep="", replacement="") for name in ("by", "reason"))
            return cls(datetime.fromtimestamp(fields["since"], UTC).timestamp(), by, reason)
        except (*MALFORMED_ERRORS, OSError):
            return cls()

    def as_json(self) -> dict[str, Any]:
        """Return the form for `--json`, with the time in ISO 8601."""
        since = None if self.since is None else datetime.fromtimestamp(self.since, UTC).isoformat(timespec="seconds")
        return asdict(self) | {"since": since}

    def __str__(self) -> str:
        since = "" if self.since is None else f" since {self.as_json()['since']}"
        return f"paused{since}{self.by and f' by {self.by}'}{self.reason and f': {self.reason}'}"


class Refusals(set[str]):
    """The queues whose pause the broker does not let this user read."""

    def note(self, queue: str, error: Exception | None) -> None:
        """Record the outcome of a read, and warn about a new refusal."""
        if error is None:
            self.discard(queue)
        elif queue not in self:
            self.add(queue)
            logger.warning("Cannot read whether queue %s is paused. Give this user access to %s: %s", queue, storage_name(queue), error)


class PauseStore(Protocol):
    """The pauses in a broker. Methods raise the errors of redis-py, kombu or py-amqp if the broker is unavailable.

    To a broker user without access to the pauses, no queue is paused. `refused` then lists the queues.
    """

    refused: Refusals

    def flagged(self, queues: Sequence[str]) -> set[str]:
        """Return the queues that are paused. This is cheap and needs no write permission, but it can miss a pause during a failover."""

    def get(self, queue: str) -> Pause | None:
        """Return a queue's pause, or None if the queue is certainly not paused."""

    def add(self, queue: str, pause: Pause) -> None:
        """Store a pause. An existing pause takes precedence.

        Raises:
            PauseFailed: if the broker refuses.
            OutcomeUnknown: if the pause may still take effect.
        """

    def remove(self, queue: str) -> None:
        """Remove a queue's pause, if it has one.

        Raises:
            PauseFailed: if the queue is still paused.
            OutcomeUnknown: if the removal may still take effect.
        """

    def add_receipt(self, queue: str, until: float) -> bool:
        """Store the receipt (keeping.py) for a queue's pauses that began up to a Unix time. Return False if this user may not."""

    def has_receipt(self, queue: str, pause: Pause) -> bool:
        """Return False if the broker certainly has no receipt for a pause."""

    def close(self) -> None:
        """Close the connection. The next call opens a new one."""


def read_pauses(store: PauseStore, queues: Iterable[str]) -> dict[str, Pause]:
    """Return the pauses of those queues that have one."""
    return {queue: pause for queue in queues if (pause := store.get(queue))}
