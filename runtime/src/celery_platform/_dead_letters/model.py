"""Dead letters: tasks that failed for good, to be looked at and run again. `deliveries.py` decides which ones do.

The same message is kept once. Another one with the same id, which every sender can choose, is kept beside it: there are as many
dead letters as messages that differ, and none makes room for a later one.
"""

from __future__ import annotations

import hashlib
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any

from celery.exceptions import InvalidTaskError
from kombu import compression
from kombu.exceptions import SerializationError, SerializerNotInstalled
from kombu.utils.encoding import str_to_bytes

from celery_platform._brokers.errors import is_too_large
from celery_platform._core.constants import DEAD_LETTERS
from celery_platform._core.messages import BROKER_HISTORY, MALFORMED_ERRORS, MAX_NUMBER, is_plain, storable

#: Header with the runs of a message before this delivery that did not come to an end.
RUNS_HEADER = "celery_platform_runs"
#: Header with the time of the first of these, or of its replay, in seconds since the epoch.
SINCE_HEADER = "celery_platform_since"
#: Header of a failed task whose dead letter the broker has refused: the dead letter without the message. Such a task is not run.
PARKED_HEADER = "celery_platform_parked"
#: Header of an `Original` that arrived compressed: the codec. It is never published.
CODEC_HEADER = "celery_platform_codec"
#: Hash of documents by key in Redis; exchange and queue in RabbitMQ.
NAME = DEAD_LETTERS
#: What a key has behind the task's id. Those of earlier versions have nothing there.
DIGEST = re.compile(r"~[0-9a-f]{32}\Z")
#: Headers that tell of earlier deliveries, which a replayed task begins without.
HISTORY_HEADERS = ("redelivered", RUNS_HEADER, SINCE_HEADER, PARKED_HEADER, *BROKER_HISTORY)

#: What Celery and kombu raise as well of messages and results that they cannot read.
UNREADABLE_ERRORS = (*MALFORMED_ERRORS, InvalidTaskError, SerializationError, SerializerNotInstalled)

FAILED, REJECTED, WORKER_LOST, TIME_LIMIT = "failed", "rejected", "worker-lost", "time-limit"
UNKNOWN_TASK, UNDECODABLE, INVALID, EXPIRED = "unknown-task", "undecodable", "invalid", "expired"
#: A dead letter that cannot be read: it is shown, and can be removed, but not replayed.
UNREADABLE_LETTER = "unreadable"
REASONS = (FAILED, REJECTED, WORKER_LOST, TIME_LIMIT, UNKNOWN_TASK, UNDECODABLE, INVALID, EXPIRED, UNREADABLE_LETTER)


@dataclass(frozen=True, kw_only=True)
class Original:
    """A message as it was: the body is neither decoded nor decrypted (only a compressed one is unpacked)."""

    queue: str
    exchange: str
    routing_key: str
    body: bytes
    content_type: str | None
    content_encoding: str | None
    headers: dict[str, Any]
    properties: dict[str, Any]

    @classmethod
    def of(cls, message: Any, queue: str) -> Original:
        """Take a message of kombu, and the name of its queue."""
        # kombu's own transports have others, too, which no store could write.
        headers = dict(message.headers) if is_plain(message.headers) else {}
        # Without errors, kombu has unpacked the body.
        if not message.errors and (codec := headers.pop("compression", None)):
            headers[CODEC_HEADER] = codec
        not_of_the_sender = {"application_headers", "content_type", "content_encoding", "delivery_info", "delivery_tag", "body_encoding"}
        if not isinstance(message.properties.get("priority"), int):
            # In Redis it can be anything, by which no queue could be chosen.
            not_of_the_sender.add("priority")
        return cls(
            queue=queue,
            exchange=message.delivery_info.get("exchange") or "",
            routing_key=message.delivery_info.get("routing_key") or queue,
            body=bytes(str_to_bytes(message.body or b"")),
            content_type=message.content_type,
            content_encoding=message.content_encoding,
            headers=headers,
            properties={name: value for name, value in message.properties.items() if name not in not_of_the_sender},
        )

    @property
    def id(self) -> str:
        """The task's id. One without is named by its content, so that it is kept once."""
        return str(self.headers.get("id") or self.properties.get("correlation_id") or hashlib.sha256(self.body).hexdigest())

    @property
    def digest(self) -> str:
        """What tells it from another message with the same id: all that its replay would send, which no redelivery changes."""
        headers = {name: value for name, value in self.fresh().headers.items() if name not in (SINCE_HEADER, "origin")}
        properties = {name: value for name, value in self.properties.items() if name not in ("expiration", "delivery_mode")}
        # Not as JSON, which cannot tell all that RabbitMQ may hold.
        sent = repr((self.queue, self.body, self.content_type, self.content_encoding, headers, properties))
        return hashlib.sha256(sent.encode()).hexdigest()[:32]

    @property
    def task(self) -> str:
        """Its name."""
        return str(self.headers.get("task") or "?")

    @property
    def retries(self) -> int:
        """Which retry it is."""
        retries = self.headers.get("retries")
        return retries if isinstance(retries, int) and abs(retries) <= MAX_NUMBER else 0

    def counted(self, runs: int) -> Original:
        """Return it with so many runs behind it."""
        headers = {name: value for name, value in self.headers.items() if name not in HISTORY_HEADERS}
        since = self.headers.get(SINCE_HEADER) or time.time()
        return replace(self, headers=headers | {RUNS_HEADER: runs, SINCE_HEADER: since})

    def fresh(self) -> Original:
        """Return it as if it had never run, to be run now: without retries, runs, ETA and time of expiry."""
        # What it did before is not taken for its end.
        headers = {name: value for name, value in self.headers.items() if name not in HISTORY_HEADERS} | {SINCE_HEADER: time.time()}
        headers |= {name: value for name, value in {"retries": 0, "eta": None, "expires": None}.items() if name in headers}
        return replace(self, headers=headers)

    def without(self, header: str) -> Original:
        """Return it without a header."""
        return replace(self, headers={name: value for name, value in self.headers.items() if name != header})

    def publish(self, publish: Callable[[Original], None]) -> None:
        """Publish it with a function; compressed again if it arrived compressed and is too large otherwise."""
        plain = self.without(CODEC_HEADER)
        try:
            publish(plain)
        except Exception as error:
            if CODEC_HEADER not in self.headers or not is_too_large(error):
                raise
            body, codec = compression.compress(self.body, self.headers[CODEC_HEADER])
            publish(replace(plain, body=body, headers=plain.headers | {"compression": codec}))


@dataclass(frozen=True, kw_only=True)
class DeadLetter:
    """A task that failed for good. Times are seconds since the epoch."""

    id: str
    task: str
    reason: str
    original: Original
    exception: str
    message: str
    traceback: str | None
    #: How often the last message was run, and which retry that was.
    runs: int
    retries: int
    #: When the worker received the last message, and when it gave up.
    received: float
    failed: float
    hostname: str

    @property
    def key(self) -> str:
        """What it is kept under: only the same message has the same."""
        return f"{DIGEST.sub('', self.id)}~{self.original.digest}"


LETTER_SCHEMA: dict[str, tuple[type, ...]] = {
    **dict.fromkeys(("id", "task", "reason", "exception", "message", "hostname"), (str,)),
    **dict.fromkeys(("runs", "retries", "received", "failed"), (int, float)),
    "traceback": (str, type(None)),
}
ORIGINAL_SCHEMA: dict[str, tuple[type, ...]] = {
    **dict.fromkeys(("queue", "exchange", "routing_key"), (str,)),
    **dict.fromkeys(("content_type", "content_encoding"), (str, type(None))),
    **dict.fromkeys(("headers", "properties"), (dict,)),
    "body": (bytes,),
}


def unreadable_letter(original: Original, error: Exception) -> DeadLetter:
    """Return what is shown of a dead letter that cannot be read; when it failed is not known."""
    return DeadLetter(
        id=storable(original.id),
        task="?",
        reason=UNREADABLE_LETTER,
        original=original,
        exception=type(error).__name__,
        message=str(error),
        traceback=None,
        runs=0,
        retries=0,
        received=0,
        failed=0,
        hostname="",
    )


#: A name of its own, since the stores have a method `list`.
Letters = list[DeadLetter]


def ids_by_key(keys: Iterable[str]) -> dict[str, str]:
    """Return by their keys what dead letters are called: as their tasks are, or by the key where several messages have that id."""
    ids = {key: DIGEST.sub("", key) for key in keys}
    messages = Counter(ids.values())
    return {key: id if messages[id] == 1 else key for key, id in ids.items()}
