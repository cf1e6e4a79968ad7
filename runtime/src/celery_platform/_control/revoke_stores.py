"""Keeps an application's latest revokes in its broker.

A revoke is a line of JSON: a task ID, or a header and its stamp, such as `["order", "7"]`. The methods of a store raise BROKER_ERRORS.
"""

from __future__ import annotations

import logging
import random
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any
from uuid import UUID

from amqp.exceptions import AccessRefused, NotFound
from celery import Celery
from kombu.entity import Exchange, Queue
from kombu.exceptions import OperationalError
from kombu.utils import json
from kombu.utils.functional import maybe_list
from redis import Redis, exceptions

from celery_platform._brokers import writes
from celery_platform._brokers.connections import redis_client
from celery_platform._brokers.errors import BROKER_ERRORS
from celery_platform._brokers.publishing import pooled_producer
from celery_platform._brokers.rabbitmq.alarms import no_wait
from celery_platform._brokers.rabbitmq.browsing import QueueInUse, Snapshot
from celery_platform._brokers.redis.changes import Replicas
from celery_platform._brokers.redis.lua import Script
from celery_platform._core import layout
from celery_platform._core.constants import RETRY_ONCE
from celery_platform._core.messages import MALFORMED_ERRORS
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.revokes")

REVOKE_COMMANDS = frozenset({"revoke", "revoke_by_stamped_headers", "terminate"})
#: The argument with which the sender of a command says that it has stored the revokes.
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
REVOKE = Script("revoke")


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
    revokes = [json.dumps(entry) for entry in entries]
    if any(len(revoke) > MAX_LENGTH for revoke in revokes):
        raise OperationalError(f"a task ID or a stamp has more than {MAX_LENGTH} characters")
    return revokes


def decode(revoke: str) -> Any:
    """Return the task ID or the `[header, stamp]` pair in a revoke, or None if it is invalid."""
    try:
        entry = json.loads(revoke)
    except MALFORMED_ERRORS:
        return None
    is_pair = isinstance(entry, list) and len(entry) == 2 and isinstance(entry[0], str)
    return entry if is_pair or isinstance(entry, str | int | UUID) else None


def is_missing(error: Exception) -> bool:
    """Return whether an error means that the broker has no store for this user. RabbitMQ also answers 404 for a queue that is down."""
    return isinstance(error, AccessRefused | exceptions.NoPermissionError) or (isinstance(error, NotFound) and "no queue" in str(error))


def _batches(revokes: Sequence[str]) -> Iterator[Sequence[str]]:
    return (revokes[start : start + BATCH] for start in range(0, len(revokes), BATCH))


class RedisRevokes:
    """The revokes in a sorted set."""

    def __init__(self, settings: Settings) -> None:
        self._replicas = Replicas(settings.confirm_replicas, settings.confirm_timeout)
        self._key = settings.key_prefix + layout.REVOKES
        self._last_score = 0.0
        self.client = redis_client(settings, settings.broker_url, settings.broker_password, self._replicas.timeout + TIMEOUT)

    def add(self, revokes: Sequence[str]) -> None:
        """Store revokes, and wait until they would survive a failover."""
        try:
            self._add(revokes)
        except (exceptions.ConnectionError, exceptions.ReadOnlyError):
            # After a restart or a failover, the pool's connections are closed or lead to a replica.
            self.client.connection_pool.disconnect(inuse_connections=False)
            self._add(revokes)

    def _add(self, revokes: Sequence[str]) -> None:
        # WAIT covers only the writes of its own connection.
        client = Redis(connection_pool=self.client.connection_pool, single_connection_client=True)
        with client:
            for batch in _batches(revokes):
                REVOKE.run(client, [self._key], layout.MAX_REVOKES, *batch)
            if problem := self._replicas.problem(client):
                raise OperationalError(problem)

    def read(self, wait: float = 0) -> list[str]:
        """Return all revokes, oldest first. Readers of Redis never have to `wait` for each other."""
        self._last_score = 0
        self.client.connection_pool.disconnect(inuse_connections=False)
        return self.read_new()

    def read_new(self) -> list[str]:
        """Return the revokes that were added since the last reading."""
        options: dict[str, Any] = {"byscore": True, "withscores": True}
        found: Any = self.client.zrange(self._key, f"({self._last_score:.0f}", "+inf", **options)
        if found:
            self._last_score = found[-1][1]
        return [member.decode(errors="replace") for member, _ in found]


class RabbitRevokes:
    """The revokes in a quorum queue, whose messages are read and put back."""

    queue = Queue(layout.REVOKES, Exchange(layout.REVOKE_EXCHANGE), routing_key=layout.REVOKES, queue_arguments=layout.REVOKE_ARGUMENTS)

    def __init__(self, app: Celery, settings: Settings) -> None:
        self._app = app
        self._declare = [self.queue] if settings.declare_queues else []

    def add(self, revokes: Sequence[str]) -> None:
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
        for batch in _batches(revokes):
            with writes.Write(), no_wait(), pooled_producer(self._app) as producer:
                producer.publish("\n".join(batch), **options)

    def read(self, wait: float = 0) -> list[str]:
        """Return all revokes, oldest first. Wait up to `wait` seconds for other readers."""
        with self._app.connection_for_write(heartbeat=READER_HEARTBEAT) as connection:
            connection.ensure_connection(**RETRY_ONCE | {"max_retries": max(1, len(connection.alt))})
            snapshot, messages = self._snapshot(connection, time.monotonic() + wait)
            lines = (line for message in messages for line in bytes(message.body or b"").decode(errors="replace").splitlines())
            # Of repeated revokes, the last decides when it is dropped.
            revokes = list(dict.fromkeys(reversed(list(lines))))[: layout.MAX_REVOKES][::-1]
            if len(messages) > MERGE_ABOVE:
                self._merge(snapshot, messages, revokes)
        return revokes

    def _snapshot(self, connection: Any, deadline: float) -> tuple[Snapshot, list[Any]]:
        while True:
            channel = connection.channel()
            messages: list[Any] = []
            try:
                return Snapshot(self.queue(channel), messages.append), messages
            except QueueInUse:
                if time.monotonic() > deadline:
                    raise
            channel.close()
            time.sleep(random.uniform(0.02, 0.3))  # noqa: S311

    def _merge(self, snapshot: Snapshot, messages: list[Any], revokes: Sequence[str]) -> None:
        try:
            self.add(revokes)
            for message in messages:
                snapshot.remove(message.delivery_tag)
            snapshot.confirm_removals()
        except BROKER_ERRORS as error:
            logger.info("Cannot merge the messages of %s. The next reader will try again: %s", layout.REVOKES, error)


RevokeStore = RedisRevokes | RabbitRevokes


def revoke_store(app: Celery, settings: Settings) -> RevokeStore | None:
    """Return the store of an application's broker, or None if that is neither Redis nor RabbitMQ."""
    if settings.uses_redis_broker:
        return RedisRevokes(settings)
    return RabbitRevokes(app, settings) if settings.uses_rabbitmq else None
