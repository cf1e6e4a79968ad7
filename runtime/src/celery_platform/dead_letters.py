"""Dead letters: tasks that failed for good, to be looked at and run again. `deliveries.py` decides which ones do.

The same message is kept once. Another one with the same id, which every sender can choose, is kept beside it: there are as many
dead letters as messages that differ, and none makes room for a later one.
"""

from __future__ import annotations

import hashlib
import logging
import math
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Protocol

from celery import Celery
from celery.exceptions import (
    InvalidTaskError,
)
from kombu import compression, serialization
from kombu.entity import Exchange, Queue
from kombu.exceptions import SerializationError, SerializerNotInstalled
from kombu.utils import json
from kombu.utils.encoding import str_to_bytes

from celery_platform import broadcast, deprecated, letter_parts, redis_transport
from celery_platform.lua import KEEP_LETTER, REPLAY_LETTER, pieces
from celery_platform.messages import BROKER_HISTORY, LONGEST_ERROR, LONGEST_TRACEBACK, MOST, check_form, is_plain, shortened
from celery_platform.messages import OF_FORM as OF_FORM
from celery_platform.queues import DEAD_LETTERS, DIRECT_SUFFIX
from celery_platform.refusals import is_permanent, is_too_large, within_redis_limits
from celery_platform.serialization import DEAD_LETTER, belonging_to
from celery_platform.settings import Settings
from celery_platform.versions import MAX_LEVEL, calculate_routing_key, level_name

deprecated.forward(__name__)

logger = logging.getLogger(__name__)

#: Header with the runs of a message before this delivery that did not come to an end.
RUNS_HEADER = "celery_platform_runs"
#: Header with the time of the first of these, or of its replay, in seconds since the epoch.
SINCE_HEADER = "celery_platform_since"
#: Header of a failed task whose dead letter the broker has refused: the dead letter without the message. Such a task is not run.
PARKED_HEADER = "celery_platform_parked"
#: Characters of the error and of the traceback in that header, which shares one frame with all others.
LONGEST_PARKED = 2000
#: Header of an `Original` that arrived compressed: the codec. It is never published.
CODEC_HEADER = "celery_platform_codec"
#: Hash of documents by key in Redis; exchange and queue in RabbitMQ.
NAME = DEAD_LETTERS
#: What a key has behind the task's id. Those of earlier versions have nothing there.
DIGEST = re.compile(r"~[0-9a-f]{32}\Z")
#: Sorted set in Redis: keys by the time of their failure.
INDEX = "dead-letters-by-time"
#: Old dead letters that one new one removes at most.
MOST_REMOVED = 1000
#: Seconds that RabbitMQ has to confirm a message; py-amqp waits for ever by default.
CONFIRM_TIMEOUT = 10
#: Each look into the queue counts as a delivery, and RabbitMQ 4 drops a message at the 20th by default.
DELIVERY_LIMIT = 1_000_000
#: One try at once beyond the first: for a pooled connection that has been closed since its last use.
RETRY_POLICY = {"max_retries": 1, "interval_start": 0.1}
#: Headers that tell of earlier deliveries, which a replayed task begins without.
HISTORY = ("redelivered", RUNS_HEADER, SINCE_HEADER, PARKED_HEADER, *BROKER_HISTORY)

#: What Celery and kombu raise as well of messages and results that they cannot read.
UNREADABLE = (*OF_FORM, InvalidTaskError, SerializationError, SerializerNotInstalled)

FAILED, REJECTED, WORKER_LOST, TIME_LIMIT = "failed", "rejected", "worker-lost", "time-limit"
UNKNOWN_TASK, UNDECODABLE, INVALID, EXPIRED = "unknown-task", "undecodable", "invalid", "expired"
#: A dead letter that cannot be read: it is shown, and can be removed, but not replayed.
UNREADABLE_LETTER = "unreadable"
REASONS = (FAILED, REJECTED, WORKER_LOST, TIME_LIMIT, UNKNOWN_TASK, UNDECODABLE, INVALID, EXPIRED, UNREADABLE_LETTER)
#: What RabbitMQ calls its own (rabbitmq.com/docs/dlx).
BROKER_REASONS = {"delivery_limit": WORKER_LOST, "rejected": REJECTED, "expired": EXPIRED}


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
        return retries if isinstance(retries, int) and abs(retries) <= MOST else 0

    def counted(self, runs: int) -> Original:
        """Return it with so many runs behind it."""
        headers = {name: value for name, value in self.headers.items() if name not in HISTORY}
        since = self.headers.get(SINCE_HEADER) or time.time()
        return replace(self, headers=headers | {RUNS_HEADER: runs, SINCE_HEADER: since})

    def fresh(self) -> Original:
        """Return it as if it had never run, to be run now: without retries, runs, ETA and time of expiry."""
        # What it did before is not taken for its end.
        headers = {name: value for name, value in self.headers.items() if name not in HISTORY} | {SINCE_HEADER: time.time()}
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


FORM_OF_LETTER: dict[str, tuple[type, ...]] = {
    **dict.fromkeys(("id", "task", "reason", "exception", "message", "hostname"), (str,)),
    **dict.fromkeys(("runs", "retries", "received", "failed"), (int, float)),
    "traceback": (str, type(None)),
}
FORM_OF_ORIGINAL: dict[str, tuple[type, ...]] = {
    **dict.fromkeys(("queue", "exchange", "routing_key"), (str,)),
    **dict.fromkeys(("content_type", "content_encoding"), (str, type(None))),
    **dict.fromkeys(("headers", "properties"), (dict,)),
    "body": (bytes,),
}


def unreadable(original: Original, error: Exception) -> DeadLetter:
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
Held = list[tuple[list[Any], DeadLetter]]


def names_of(keys: Iterable[str]) -> dict[str, str]:
    """Return by their keys what dead letters are called: as their tasks are, or by the key where several messages have that id."""
    ids = {key: DIGEST.sub("", key) for key in keys}
    messages = Counter(ids.values())
    return {key: id if messages[id] == 1 else key for key, id in ids.items()}


class Store(Protocol):
    """Where dead letters are. Their ids are those that `list` tells (names_of).

    Every method raises the errors of kombu and its drivers if the broker is away.
    """

    #: Seconds for which dead letters are kept.
    expire: int

    @property
    def least_delay(self) -> float:
        """Seconds until its time from which on a task waits in the broker; infinite if workers have to wait for it."""

    def add(self, letter: DeadLetter) -> None:
        """Keep a dead letter; return once the broker has it."""

    def parked(self, letter: DeadLetter) -> Original:
        """Return the message of a dead letter that cannot be kept now, marked so that a worker tries that again instead of running it."""

    def unparked(self, original: Original) -> DeadLetter:
        """Return the dead letter of such a message; raise one of UNREADABLE if its mark is damaged."""

    def list(self) -> Letters:
        """Return all, each message once, the oldest first."""

    def get(self, id: str) -> DeadLetter | None:
        """Return one, or None."""

    def remove(self, ids: Iterable[str]) -> int:
        """Forget some; return how many there were."""

    def replay(self, ids: Iterable[str]) -> int:
        """Put the messages of some back on their queues, then forget these; return how many there were that can be read.

        It can be interrupted at any point: that may run a task twice, it does not lose one. A dead letter is logged and kept
        if the broker refuses its message, or if its queue is no longer declared.
        """

    def send(self, original: Original, delay: float = 0) -> None:
        """Put a message on its queue, behind the others, or let it come there after so many seconds; return once the broker has it."""


def _with_short_error(letter: DeadLetter, message: int, traceback: int) -> DeadLetter:
    return replace(
        letter, message=shortened(letter.message, message), traceback=letter.traceback and shortened(letter.traceback, traceback)
    )


class _Documents:
    """Dead letters as text. What an exception says is encoded, and so encrypted, as results are."""

    def __init__(self, app: Celery) -> None:
        self.app = app

    def parked(self, letter: DeadLetter) -> Original:
        """See Store."""
        empty = replace(letter.original, body=b"", headers={}, properties={})
        mark = self.write(replace(_with_short_error(letter, LONGEST_PARKED, LONGEST_PARKED), original=empty))
        return replace(letter.original, headers=letter.original.headers | {PARKED_HEADER: mark})

    def unparked(self, original: Original) -> DeadLetter:
        """See Store."""
        # Any sender can write this header.
        letter = self.read(original.headers[PARKED_HEADER])
        if letter.reason not in REASONS:
            raise ValueError("The postponed dead letter has an unknown failure reason")
        letter = replace(letter, id=storable(letter.id), task=storable(letter.task))
        return replace(letter, original=original.without(PARKED_HEADER), failed=min(letter.failed, time.time()))

    def _replayable(self, letter: DeadLetter) -> bool:
        if letter.reason == UNREADABLE_LETTER:
            logger.error("Cannot replay dead letter %r because it is unreadable, so it remains stored.", letter.id)
            return False
        to_workers = letter.original.exchange == broadcast.EXCHANGE or letter.original.queue.endswith(DIRECT_SUFFIX)
        if letter.original.queue not in self.app.amqp.queues and not to_workers:
            text = "Cannot replay dead letter %r, so it remains stored: no worker reads the queue %r. Declare that queue again first."
            logger.error(text, letter.id, letter.original.queue)
            return False
        return True

    def write(self, letter: DeadLetter) -> str:
        fields = asdict(_with_short_error(letter, LONGEST_ERROR, LONGEST_TRACEBACK))
        said = {name: fields.pop(name) for name in ("message", "traceback")}
        with belonging_to(DEAD_LETTER, letter.id):
            return str(json.dumps(fields | {"said": serialization.dumps(said, serializer=self.app.conf.result_serializer)}))

    def read(self, text: bytes | str) -> DeadLetter:
        """Return the dead letter in a document.

        Raises:
            one of UNREADABLE: if there is none in it.
        """
        fields = json.loads(text)
        content_type, encoding, said = fields.pop("said")
        original = Original(**fields.pop("original"))
        try:
            accept = serialization.prepare_accept_content(self.app.conf.result_accept_content or self.app.conf.accept_content)
            with belonging_to(DEAD_LETTER, fields["id"]):
                fields |= serialization.loads(said, content_type, encoding, accept=accept)
        except Exception as error:
            # Without its key, say. The message itself can still be replayed.
            fields |= {"message": f"cannot be decoded: {type(error).__name__}", "traceback": None}
        check_form(fields, FORM_OF_LETTER)
        check_form(vars(original), FORM_OF_ORIGINAL)
        # As they are shown.
        _ = datetime.fromtimestamp(fields["received"], UTC), datetime.fromtimestamp(fields["failed"], UTC)
        return DeadLetter(original=original, **fields)


class RedisStore(_Documents):
    """Dead letters in a hash beside the queues.

    Args:
        app: the application.
        expire: seconds that they are kept.
        most: how many are kept.
    """

    def __init__(self, app: Celery, expire: int = Settings.dead_letters_expire, most: int = Settings.dead_letters_max) -> None:
        super().__init__(app)
        self.expire, self.most = expire, most

    @property
    def least_delay(self) -> float:
        """See Store."""
        return 0.2 if redis_transport.is_installed() else math.inf

    @contextmanager
    def _channel(self) -> Iterator[tuple[Any, Any]]:
        with self.app.pool.acquire(block=True) as connection:
            connection.ensure_connection(**RETRY_POLICY)
            channel = connection.default_channel
            with channel.conn_or_acquire() as client:
                yield channel, client

    def add(self, letter: DeadLetter) -> None:
        """See Store."""
        with self._channel() as (channel, client):
            key = letter.key.encode(errors="surrogateescape")
            KEEP_LETTER.run(
                client, [channel.global_keyprefix + name for name in (NAME, INDEX)], key, letter.failed, *pieces(self.write(letter))
            )
            self._remove_old(client)

    def _remove_old(self, client: Any) -> None:
        """Remove the oldest beyond the age and the number that are kept."""
        # When an unreadable one failed is not known: 0.
        old = client.zrange(INDEX, "(0", time.time() - self.expire, byscore=True, offset=0, num=MOST_REMOVED)
        excess = min(client.hlen(NAME) - self.most, MOST_REMOVED)
        if keys := dict.fromkeys([*old, *(client.zrange(INDEX, 0, excess - 1) if excess > 0 else [])]):
            with client.pipeline() as pipe:
                pipe.hdel(NAME, *keys).zrem(INDEX, *keys).execute()
            logger.warning("Removed %d dead letters that exceeded the maximum age (%d s) or count (%d)", len(keys), self.expire, self.most)

    def _keys(self, client: Any) -> dict[str, bytes]:
        """Return the keys by what `list` calls them, the oldest first. Somebody else may have written any bytes there."""
        keys = {key.decode(errors="surrogateescape"): key for key in client.zrange(INDEX, 0, -1)}
        return {id: keys[key] for key, id in names_of(keys).items()}

    def list(self) -> Letters:
        """See Store."""
        with self._channel() as (_, client), client.pipeline(transaction=False) as pipe:
            keys = self._keys(client)
            for key in keys.values():
                pipe.hget(NAME, key)
            return [self._read(id, document) for id, document in zip(keys, pipe.execute(), strict=True) if document]

    def get(self, id: str) -> DeadLetter | None:
        """See Store."""
        with self._channel() as (_, client):
            key = self._keys(client).get(id)
            document = client.hget(NAME, key) if key else None
        return self._read(id, document) if document else None

    def _read(self, id: str, document: bytes) -> DeadLetter:
        """Return a dead letter, whose id is that of its key whatever it says itself."""
        try:
            letter = self.read(document)
        except UNREADABLE as error:
            where: dict[str, Any] = {"queue": "?", "exchange": "", "routing_key": "", "content_type": None, "content_encoding": None}
            letter = unreadable(Original(body=document, headers={}, properties={}, **where), error)
        return replace(letter, id=id)

    def remove(self, ids: Iterable[str]) -> int:
        """See Store."""
        removed = 0
        with self._channel() as (_, client):
            keys = self._keys(client)
            for key in filter(None, map(keys.get, ids)):
                with client.pipeline() as pipe:
                    removed += pipe.hdel(NAME, key).zrem(INDEX, key).execute()[0]
        return removed

    def replay(self, ids: Iterable[str]) -> int:
        """See Store. Here each is one atomic step."""
        replayed = 0
        with self._channel() as (channel, client):
            keys = self._keys(client)
            for id in filter(keys.get, ids):
                document = client.hget(NAME, keys[id])
                if document and self._replayable(letter := self._read(id, document)):
                    replayed += self._replay(channel, client, keys[id], letter.original.fresh().without(CODEC_HEADER))
        return replayed

    def _replay(self, channel: Any, client: Any, key: bytes, original: Original) -> int:
        names = [
            channel.global_keyprefix + name
            for name in (NAME, INDEX, self._key(channel, original), redis_transport.wake_key(original.queue))
        ]
        return int(REPLAY_LETTER.run(client, names, key, *pieces(json.dumps(self._message(channel, original)))))

    def send(self, original: Original, delay: float = 0) -> None:
        """See Store. With kombu's own transport, its worker waits for its time."""
        original.publish(partial(self._send, delay=delay))

    def _send(self, original: Original, delay: float) -> None:
        with self._channel() as (channel, client):
            message = self._message(channel, original)
            # For kombu's own transport, which does not recognise the limits.
            within_redis_limits(client, len(json.dumps(message)), lambda: channel._put(original.queue, message, delay=delay))

    def _key(self, channel: Any, original: Original) -> str:
        return str(channel._q_for_pri(original.queue, original.properties.get("priority") or 0))

    def _message(self, channel: Any, original: Original) -> dict[str, Any]:
        """Return a message in kombu's form for brokers without AMQP."""
        properties = original.properties | {"delivery_info": {}}
        priority = properties.get("priority") or 0
        arguments = original.content_type, original.content_encoding, original.headers, properties
        message: dict[str, Any] = channel.prepare_message(original.body, priority, *arguments)
        channel._inplace_augment_message(message, original.exchange, original.routing_key)
        return message


class RabbitStore(_Documents):
    """Dead letters in a quorum queue: our documents, and messages that a policy of RabbitMQ put there.

    Args:
        app: the application.
        expire: seconds that our documents are kept.
    """

    #: It delays by whole seconds, and what has waited there comes up to one early.
    least_delay = 2
    queue = Queue(
        NAME,
        Exchange(NAME, type="direct"),
        routing_key=NAME,
        queue_arguments={"x-queue-type": "quorum", "x-delivery-limit": DELIVERY_LIMIT},
    )

    def __init__(self, app: Celery, expire: int = Settings.dead_letters_expire) -> None:
        super().__init__(app)
        self.expire = expire

    def _publish(self, body: str | bytes, **options: Any) -> None:
        options |= {"mandatory": True, "retry": True, "retry_policy": RETRY_POLICY, "confirm_timeout": CONFIRM_TIMEOUT}
        with self.app.producer_pool.acquire(block=True) as producer:
            producer.publish(body, delivery_mode=2, **options)

    def add(self, letter: DeadLetter) -> None:
        """See Store."""
        where: dict[str, Any] = {"exchange": self.queue.exchange, "routing_key": NAME, "declare": [self.queue]}
        document = self.write(letter)
        publish: Callable[..., None] = partial(self._publish, **where | {"expiration": self.expire})
        try:
            publish(document, content_type="application/json", content_encoding="utf-8")
        except Exception as error:
            if not is_too_large(error):
                raise
            letter_parts.publish_parts(document, publish)

    @contextmanager
    def _held(self) -> Iterator[Held]:
        """Take all out of the queue; what is not acknowledged returns to its place at the end, also of this process."""
        with self.app.pool.acquire(block=True) as connection:
            connection.ensure_connection(**RETRY_POLICY)
            with connection.channel() as channel:
                queue = self.queue(channel)
                queue.declare()
                messages = []
                while message := queue.get(no_ack=False):
                    messages.append(message)
                groups = letter_parts.grouped(messages)
                letters = list(map(self._letter, groups))
                keys = [letter.key for letter in letters]
                ids = names_of(keys)
                yield [(group, replace(letter, id=ids[key])) for group, letter, key in zip(groups, letters, keys, strict=True)]

    def _letter(self, messages: Any) -> DeadLetter:
        """Return the dead letter that a message holds or is, or that several hold as its parts."""
        message = messages[0]
        try:
            if letter_parts.is_part(message):
                return self.read(letter_parts.joined(messages))
            deaths = message.headers.get("x-death")
            return self._given_up(message, deaths) if deaths else self.read(message.body)
        except UNREADABLE as error:
            return unreadable(Original.of(message, "?"), error)

    def _given_up(self, message: Any, deaths: Any) -> DeadLetter:
        # The latest one is the first; those before tell of delays, each of which RabbitMQ counts as a death.
        death = deaths[0]
        original = replace(Original.of(message, death["queue"]), exchange=death["exchange"], routing_key=death["routing-keys"][0])
        when = death["time"].timestamp()
        return DeadLetter(
            id=storable(original.id),
            task=storable(original.task),
            reason=BROKER_REASONS.get(death["reason"], death["reason"]),
            original=original,
            exception="RabbitMQ",
            message=death["reason"],
            traceback=None,
            runs=original.headers.get(RUNS_HEADER, 0),
            retries=original.retries,
            received=when,
            failed=when,
            hostname="",
        )

    def list(self) -> Letters:
        """See Store. Meanwhile the queue is empty for others."""
        with self._held() as held:
            latest = {letter.id: letter for _, letter in sorted(held, key=lambda item: item[1].failed)}
        return sorted(latest.values(), key=lambda letter: letter.failed)

    def get(self, id: str) -> DeadLetter | None:
        """See Store."""
        return next((letter for letter in self.list() if letter.id == id), None)

    def remove(self, ids: Iterable[str]) -> int:
        """See Store."""
        wanted, removed = set(ids), set()
        with self._held() as held:
            for messages, letter in held:
                if letter.id in wanted:
                    for message in messages:
                        message.ack()
                    removed.add(letter.id)
        return len(removed)

    def replay(self, ids: Iterable[str]) -> int:
        """See Store. Between its two steps a message is in both queues."""
        wanted, replayed = set(ids), set()
        with self._held() as held:
            for messages, letter in reversed(held):
                if letter.id in wanted and self._replayable(letter) and (letter.id in replayed or self._replay(letter)):
                    for message in messages:
                        message.ack()
                    replayed.add(letter.id)
        return len(replayed)

    def _replay(self, letter: DeadLetter) -> bool:
        fresh = letter.original.fresh()
        # Headers that fill their frame leave no room for another one.
        for original in (fresh, fresh.without(SINCE_HEADER)):
            try:
                self.send(original)
            except Exception as error:
                if not is_permanent(error):
                    raise
                refusal = error
            else:
                return True
        logger.error("Cannot replay dead letter %r, so it remains stored: %s: %s", letter.id, type(refusal).__name__, refusal)
        return False

    def send(self, original: Original, delay: float = 0) -> None:
        """See Store.

        Raises:
            amqp.exceptions.ChannelError: if the queue is no more.
        """
        original.publish(partial(self._send, delay=delay))

    def _send(self, original: Original, delay: float) -> None:
        queue = self.app.amqp.queues.get(original.queue)
        where = (queue.exchange, queue.routing_key) if queue else (original.exchange, original.routing_key)
        if delay:
            where = (level_name(MAX_LEVEL), calculate_routing_key(math.ceil(delay), where[1]))
        # RabbitMQ would take the time to live anew, and kombu the mode twice.
        properties = {name: value for name, value in original.properties.items() if name not in ("expiration", "delivery_mode")}
        properties |= {"content_type": original.content_type, "content_encoding": original.content_encoding, "headers": original.headers}
        self._publish(original.body, exchange=where[0], routing_key=where[1], declare=[queue] if queue else [], **properties)


def store_of(app: Celery, settings: Settings) -> Store | None:
    """Return the store that belongs to the broker, or None if it keeps nothing (memory://)."""
    if settings.uses_redis_broker:
        return RedisStore(app, settings.dead_letters_expire, settings.dead_letters_max)
    return RabbitStore(app, settings.dead_letters_expire) if settings.uses_rabbitmq else None


def storable(text: str) -> str:
    """Return a name or an id as a key that any store takes, also where it is no valid UTF-8."""
    return text.encode(errors="backslashreplace").decode()
