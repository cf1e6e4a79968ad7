"""Stores dead letters in Redis."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from celery import Celery
from kombu.utils import json

from celery_platform._brokers.errors import within_redis_limits
from celery_platform._brokers.redis import transport
from celery_platform._brokers.redis.lua import KEEP_LETTER, REPLAY_LETTER, pieces
from celery_platform._core import layout
from celery_platform._core.constants import RETRY_ONCE
from celery_platform._core.layout import wake_key
from celery_platform._dead_letters.model import (
    CODEC_HEADER,
    NAME,
    UNREADABLE_ERRORS,
    DeadLetter,
    Letters,
    Original,
    ids_by_key,
    unreadable_letter,
)
from celery_platform._dead_letters.store import DocumentStore
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from redis import Redis

logger = logging.getLogger("celery_platform.dead_letters")

#: The sorted set of dead letter keys, scored by the time of the failure.
INDEX = layout.DEAD_LETTER_INDEX
#: Maximum number of old dead letters that are removed when one is added.
MAX_REMOVED = 1000
#: Keys that one command reads from the index, so that a raised `dead_letters_max` does not block Redis.
INDEX_PAGE = 16_384


class RedisStore(DocumentStore):
    """A store in a hash on the broker's Redis.

    Args:
        app: The application.
        expire: Seconds for which dead letters are kept.
        most: Maximum number of dead letters.
    """

    def __init__(self, app: Celery, expire: int = Settings.dead_letters_expire, most: int = Settings.dead_letters_max) -> None:
        super().__init__(app)
        self.expire, self.most = expire, most

    @property
    def least_delay(self) -> float:
        """See Store."""
        return 0.2 if transport.is_installed() else math.inf

    @contextmanager
    def _channel(self) -> Iterator[tuple[Any, Any]]:
        with self.app.pool.acquire(block=True) as connection:
            connection.ensure_connection(**RETRY_ONCE)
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
        """Remove the oldest dead letters that exceed the maximum age or count."""
        # The range excludes 0, the score of unreadable dead letters, whose failure time is unknown.
        old = client.zrange(INDEX, "(0", time.time() - self.expire, byscore=True, offset=0, num=MAX_REMOVED)
        excess = min(client.hlen(NAME) - self.most, MAX_REMOVED)
        if keys := dict.fromkeys([*old, *(client.zrange(INDEX, 0, excess - 1) if excess > 0 else [])]):
            with client.pipeline() as pipe:
                pipe.hdel(NAME, *keys).zrem(INDEX, *keys).execute()
            logger.warning("Removed %d dead letters that exceeded the maximum age (%d s) or count (%d)", len(keys), self.expire, self.most)

    def _keys(self, client: Any) -> dict[str, bytes]:
        """Return the keys by display ID, oldest first. Another client may have written arbitrary bytes as a key."""
        listed = page = client.zrange(INDEX, 0, INDEX_PAGE - 1)
        while len(page) == INDEX_PAGE:
            page = client.zrange(INDEX, len(listed), len(listed) + INDEX_PAGE - 1)
            listed = [*listed, *page]
        keys = {key.decode(errors="surrogateescape"): key for key in listed}
        return {id: keys[key] for key, id in ids_by_key(keys).items()}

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
        """Parse a dead letter. Its ID comes from its key, and not from the document."""
        try:
            letter = self.read(document)
        except UNREADABLE_ERRORS as error:
            unknown: dict[str, Any] = {"queue": "?", "exchange": "", "routing_key": "", "content_type": None, "content_encoding": None}
            letter = unreadable_letter(Original(body=document, headers={}, properties={}, **unknown), error)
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
        """See Store. Each replay is atomic."""
        replayed = 0
        with self._channel() as (channel, client):
            keys = self._keys(client)
            for id in filter(keys.get, ids):
                document = client.hget(NAME, keys[id])
                if document and self._replayable(letter := self._read(id, document)):
                    replayed += self._replay(channel, client, keys[id], letter.original.fresh().without(CODEC_HEADER))
        return replayed

    def _replay(self, channel: Any, client: Redis, key: bytes, original: Original) -> int:
        names = [channel.global_keyprefix + name for name in (NAME, INDEX, self._key(channel, original), wake_key(original.queue))]
        return int(REPLAY_LETTER.run(client, names, key, *pieces(json.dumps(self._message(channel, original)))))

    def send(self, original: Original, delay: float = 0) -> None:
        """See Store. With kombu's transport, the delay is ignored, and the worker holds the task until its ETA."""
        original.publish(partial(self._send, delay=delay))

    def _send(self, original: Original, delay: float) -> None:
        with self._channel() as (channel, client):
            message = self._message(channel, original)
            # kombu's transport does not detect Redis' size limits itself.
            within_redis_limits(client, len(json.dumps(message)), lambda: channel._put(original.queue, message, delay=delay))

    def _key(self, channel: Any, original: Original) -> str:
        return str(channel._q_for_pri(original.queue, original.properties.get("priority") or 0))

    def _message(self, channel: Any, original: Original) -> dict[str, Any]:
        """Return a message in the format of kombu's virtual transports."""
        properties = original.properties | {"delivery_info": {}}
        priority = properties.get("priority") or 0
        arguments = original.content_type, original.content_encoding, original.headers, properties
        message: dict[str, Any] = channel.prepare_message(original.body, priority, *arguments)
        channel._inplace_augment_message(message, original.exchange, original.routing_key)
        return message
