"""Keeps an application's latest revokes (_core/revoke_rules.py) in its broker. The methods of a store raise BROKER_ERRORS."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from operator import itemgetter
from typing import Any
from uuid import UUID

from amqp.exceptions import AccessRefused, NotFound
from celery import Celery
from kombu.entity import Exchange, Queue
from kombu.exceptions import OperationalError
from kombu.utils import json
from kombu.utils.encoding import str_to_bytes
from kombu.utils.functional import maybe_list
from redis import Redis, exceptions

from celery_platform._brokers import writes
from celery_platform._brokers.connections import redis_client
from celery_platform._brokers.errors import BROKER_ERRORS
from celery_platform._brokers.publishing import pooled_producer
from celery_platform._brokers.rabbitmq.alarms import no_wait
from celery_platform._brokers.rabbitmq.browsing import Snapshot, Turn
from celery_platform._brokers.redis.changes import Replicas
from celery_platform._brokers.redis.lua import Script
from celery_platform._core import layout
from celery_platform._core.constants import RETRY_ONCE
from celery_platform._core.messages import MALFORMED_ERRORS, is_number
from celery_platform._core.revoke_rules import MICROSECONDS
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.revokes")

REVOKE_COMMANDS = frozenset({"revoke", "revoke_by_stamped_headers", "terminate"})
#: The argument of a command that holds the Unix time at which its sender stored the revokes.
STORED = "celery_platform_stored"
#: Maximum characters of a revoke. A task ID has at most 255, the limit of the AMQP property correlation_id.
MAX_LENGTH = 512
#: The most revokes in one script call or message.
BATCH = 1000
#: Seconds for one reply from the broker.
TIMEOUT = 3
#: The number of RabbitMQ messages above which a reader merges them, so that the next reader is quick.
MERGE_ABOVE = 200
#: The heartbeat of a RabbitMQ reader, in seconds. A frozen reader hides the messages from others until its connection is closed.
READER_HEARTBEAT = 15
#: Seconds to wait for other readers of RabbitMQ. It outlasts a frozen reader.
READ_WAIT = 60
#: The header of a RabbitMQ message with the time of each line. Version 0.10.0 reads the same lines, and writes no times.
TIMES_HEADER = "celery_platform_times"
#: Seconds by which a revoke in Redis may be dated ahead, and still be ordered with the others.
MAX_LEAD = 5
REVOKE = Script("revoke")

#: The Unix time of each revoke.
Revokes = dict[str, float]
#: The Unix time of each revoke to add, or None for a revoke that is made now.
Additions = Mapping[str, float | None]


def stamp_pairs(headers: Any) -> list[Any]:
    """Return a `[header, stamp]` pair for each stamp in a mapping, or in the command line's list of `header=stamp`."""
    mapping = headers if isinstance(headers, Mapping) else dict(header.split("=")[:2] for header in headers)
    return [[header, stamp] for header, stamps in mapping.items() for stamp in maybe_list(stamps) or ()]


def revokes_in(command: str, arguments: Mapping[str, Any]) -> list[str]:
    """Return the revokes in the validated arguments of one of REVOKE_COMMANDS.

    Raises:
        OperationalError: if a revoke is too long to be stored.
    """
    if command == "revoke_by_stamped_headers":
        entries = stamp_pairs(arguments.get("headers") or {})
    else:
        entries = maybe_list(arguments.get("task_id")) or []
    revokes = [encode(entry) for entry in entries]
    if any(len(revoke) > MAX_LENGTH for revoke in revokes):
        raise OperationalError(f"a task ID or a stamp has more than {MAX_LENGTH} characters")
    return revokes


def encode(entry: object) -> str:
    """Return the revoke for a task ID or a `[header, stamp]` pair."""
    return str(json.dumps(entry, sort_keys=True))


def decode(revoke: str) -> Any:
    """Return the task ID or the `[header, stamp]` pair in a revoke, or None if it is invalid."""
    try:
        entry = json.loads(revoke)
    except MALFORMED_ERRORS:
        return None
    is_pair = isinstance(entry, list) and len(entry) == 2 and isinstance(entry[0], str)
    return entry if is_pair or isinstance(entry, str | int | UUID) else None


def latest(dated: Iterable[tuple[str, float]]) -> Revokes:
    """Return the newest MAX_REVOKES valid revokes, oldest first. A repeated revoke has its latest time."""
    revokes: Revokes = {}
    for revoke, when in sorted(dated, key=itemgetter(1))[::-1]:
        if len(revokes) == layout.MAX_REVOKES:
            break
        if revoke not in revokes and is_number(when) and (entry := decode(revoke)) is not None:
            # Encode a stamp that is a mapping again, because earlier releases stored it without sorting its keys.
            revokes.setdefault(encode(entry) if "{" in revoke else revoke, when)
    return dict(reversed(revokes.items()))


def newer(revokes: Revokes, others: Revokes, margin: float = 0) -> Revokes:
    """Return the revokes that `others` lacks, or has with a time that is more than `margin` seconds earlier."""
    return {revoke: when for revoke, when in revokes.items() if revoke not in others or when > others[revoke] + margin}


def is_missing(error: Exception) -> bool:
    """Return whether an error means that the broker has no store for this user. RabbitMQ also answers 404 for a queue that is down."""
    return isinstance(error, AccessRefused | exceptions.NoPermissionError) or (isinstance(error, NotFound) and "no queue" in str(error))


def _batches(revokes: Additions) -> Iterator[Additions]:
    items = list(revokes.items())
    return (dict(items[start : start + BATCH]) for start in range(0, len(items), BATCH))


class RedisRevokes:
    """The revokes in a sorted set."""

    def __init__(self, settings: Settings) -> None:
        self._replicas = Replicas(settings.confirm_replicas, settings.confirm_timeout)
        self._key = settings.key_prefix + layout.REVOKES
        self._last_score = 0.0
        #: The number of revokes above `_last_score` that were read already, because they are dated far ahead.
        self._read_ahead = 0
        self.client = redis_client(settings, settings.broker_url, settings.broker_password, self._replicas.timeout + TIMEOUT)

    def add(self, revokes: Additions) -> None:
        """Store revokes, and wait until they would survive a failover."""
        try:
            self._add(revokes)
        except (exceptions.ConnectionError, exceptions.ReadOnlyError):
            # Drop the idle connections. After a restart or a failover, the pool's connections are closed or lead to a replica.
            self.client.connection_pool.disconnect(inuse_connections=False)
            self._add(revokes)

    def _add(self, revokes: Additions) -> None:
        # Use a single connection, because WAIT covers only the writes of its own connection.
        client = Redis(connection_pool=self.client.connection_pool, single_connection_client=True)
        with client:
            for batch in _batches(revokes):
                pairs = ((revoke, "" if when is None else round(when * MICROSECONDS)) for revoke, when in batch.items())
                now = round(time.time() * MICROSECONDS)
                REVOKE.run(client, [self._key], layout.MAX_REVOKES, now, MAX_LEAD * MICROSECONDS, *chain.from_iterable(pairs))
            if problem := self._replicas.problem(client):
                raise OperationalError(problem)

    def read(self, wait: float = 0, keep_alive: Callable[[], object] | None = None) -> Revokes:
        """Return all revokes. Readers of Redis never have to `wait` for each other."""
        self._last_score = 0
        self.client.connection_pool.disconnect(inuse_connections=False)
        return self.read_new()

    def count(self) -> int:
        """Return the number of stored revokes."""
        count: Any = self.client.zcard(self._key)
        return int(count)

    def poll(self) -> Revokes:
        """Call `read_new` only if the number of revokes has changed, so that those that are dated far ahead are not read each time."""
        if self.client.zcount(self._key, f"({self._last_score:.0f}", "+inf") == self._read_ahead:
            return {}
        return self.read_new()

    def read_new(self) -> Revokes:
        """Return the revokes that were added since the last reading, and those that are dated far ahead."""
        # Use the server's clock, as revoke.lua does, so that no later revoke can get a score below `_last_score`.
        clock: Any = self.client.time()
        horizon = (clock[0] + MAX_LEAD) * MICROSECONDS + clock[1]
        options: dict[str, Any] = {"byscore": True, "withscores": True}
        found: Any = self.client.zrange(self._key, f"({self._last_score:.0f}", "+inf", **options)
        self._last_score = max((score for _, score in found if score <= horizon), default=self._last_score)
        self._read_ahead = sum(score > horizon for _, score in found)
        return latest((member.decode(errors="replace"), score / MICROSECONDS) for member, score in found)


class RabbitRevokes:
    """The revokes in a quorum queue, whose messages are read and put back."""

    queue = Queue(layout.REVOKES, Exchange(layout.REVOKE_EXCHANGE), routing_key=layout.REVOKES, queue_arguments=layout.REVOKE_ARGUMENTS)

    def __init__(self, app: Celery, settings: Settings) -> None:
        self._app = app
        self._declare = [self.queue] if settings.declare_queues else []

    def add(self, revokes: Additions) -> None:
        """Store revokes, and wait for RabbitMQ's confirmation. An alarm raises Blocked."""
        options = {
            "exchange": self.queue.exchange,
            "routing_key": self.queue.routing_key,
            "declare": self._declare,
            "content_type": "text/plain",
            "content_encoding": "utf-8",
            "delivery_mode": 2,
            "mandatory": True,
            "retry": True,
            "retry_policy": RETRY_ONCE | {"errback": writes.check},
            "confirm_timeout": TIMEOUT,
        }
        # Treat all batches as a single write, so that a failure after the first batch is an unknown outcome.
        with writes.Write(), no_wait():
            for batch in _batches(revokes):
                times = [time.time() if when is None else when for when in batch.values()]
                with pooled_producer(self._app) as producer:
                    producer.publish("\n".join(batch), headers={TIMES_HEADER: times}, **options)

    def read(self, wait: float = READ_WAIT, keep_alive: Callable[[], object] | None = None) -> Revokes:
        """Return all revokes. Wait up to `wait` seconds for other readers, and call `keep_alive` meanwhile."""
        messages: list[Any] = []

        def take() -> Snapshot:
            messages.clear()
            return Snapshot(self.queue(connection.channel()), messages.append)

        with self._app.connection_for_write(heartbeat=READER_HEARTBEAT) as connection:
            snapshot = Turn(connection, layout.REVOKES).take(take, wait, keep_alive)
            # Also merge if any revoke has no time. The merge dates such revokes with the time at which they were first read.
            if len(messages) > MERGE_ABOVE or not all(TIMES_HEADER in message.headers for message in messages):
                return self._merge(snapshot, messages)
        return _revokes_of(messages)

    def _merge(self, snapshot: Snapshot, messages: list[Any]) -> Revokes:
        revokes = _revokes_of(messages)
        try:
            self.add(revokes)
            for message in messages:
                snapshot.remove(message.delivery_tag)
            snapshot.confirm_removals()
        except BROKER_ERRORS as error:
            logger.info("Cannot merge the messages of %s. The next reader will try again: %s", layout.REVOKES, error)
        return revokes


def _revokes_of(messages: list[Any]) -> Revokes:
    dated: list[tuple[str, float]] = []
    for message in messages:
        lines = bytes(str_to_bytes(message.body or b"")).decode(errors="replace").splitlines()
        times = message.headers.get(TIMES_HEADER)
        if not (isinstance(times, list) and len(times) == len(lines) and all(map(is_number, times))):
            times = [time.time()] * len(lines)
        dated += zip(lines, times, strict=True)
    return latest(dated)


RevokeStore = RedisRevokes | RabbitRevokes


def revoke_store(app: Celery, settings: Settings) -> RevokeStore | None:
    """Return the store of an application's broker, or None if that is neither Redis nor RabbitMQ."""
    if settings.uses_redis_broker:
        return RedisRevokes(settings)
    return RabbitRevokes(app, settings) if settings.uses_rabbitmq else None


def stored_revokes(app: Celery, settings: Settings) -> Revokes:
    """Return an application's stored revokes, or none if its broker has no store for this user. Raises BROKER_ERRORS."""
    store = revoke_store(app, settings)
    try:
        return store.read() if store else {}
    except BROKER_ERRORS as error:
        if is_missing(error):
            return {}
        raise
