"""The slots of concurrency limits in Redis. A slot is a lease, which is timed by the Redis server's clock."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple
from uuid import uuid4

import redis

from celery_platform._brokers import connections
from celery_platform._brokers.redis.changes import online_replicas
from celery_platform._brokers.redis.lua import Script
from celery_platform._core.messages import MAX_NAME_LENGTH, is_number, storable
from celery_platform._core.urls import parse_nodes
from celery_platform.exceptions import BadSettings, SlotsUnavailable
from celery_platform.settings import Settings

RENEW_SLOTS, RELEASE_SLOTS = Script("renew_slots"), Script("release_slots")
#: Seconds to wait for a reply, and for the replicas to confirm a slot.
TIMEOUT, CONFIRM_TIMEOUT = 3, 2
#: Seconds between two checks whether a server without replicas has gained one.
REPLICA_CHECK_INTERVAL = 1


class Holder(NamedTuple):
    """A run that holds a slot. `since` is a Unix time on the worker's clock. `token` distinguishes the runs of one task ID."""

    id: str
    task: str
    worker: str
    since: float
    token: str

    @classmethod
    def new(cls, id: str, task: str, worker: str) -> Holder:
        """Return the holder for a run that starts now."""
        return cls(_bounded(id), _bounded(task), _bounded(worker), round(time.time(), 3), uuid4().hex)

    @classmethod
    def decode(cls, data: bytes) -> Holder:
        """Return the holder that `encode` wrote. If the data is malformed, the fields are empty."""
        with suppress(ValueError, TypeError):
            id, task, worker, since, token = json.loads(data)
            if is_number(since, 0, 2**33):
                return cls(_bounded(id), _bounded(task), _bounded(worker), since, _bounded(token))
        return cls("", "", "", 0, "")

    def with_id(self, id: str) -> Holder:
        """Return a copy for display. A held task takes its slot before its ID is known."""
        return self._replace(id=_bounded(id))

    def encode(self) -> str:
        """Return the holder as it is stored in Redis."""
        return json.dumps(self)


def _bounded(value: object) -> str:
    return storable(str(value)[:MAX_NAME_LENGTH])


def _server(url: str) -> tuple[str, int]:
    return parse_nodes(url)[0].address


class SlotStore:
    """Runs the scripts of limits, and renews, releases and lists slots. Limits are named by patterns. Errors are SlotsUnavailable."""

    def __init__(self, settings: Settings) -> None:
        if settings.redis_store is None:
            raise BadSettings("Concurrency limits require Redis as the broker or the result backend")
        self._client = connections.state_client(settings, *settings.redis_store, TIMEOUT)
        self._settings = settings
        #: Whether the server is also the broker, which `confirm_replicas` describes.
        self.is_broker = settings.uses_redis_broker and _server(settings.redis_store[0]) == _server(settings.broker_url)
        self._confirm_replicas = settings.confirm_replicas if self.is_broker else 0
        #: Until this time (time.monotonic), the server is assumed to have no replica.
        self._alone_until = 0.0

    def _keys(self, limit: str) -> list[str]:
        return [f"{self._settings.key_prefix}concurrency:{limit}:{name}" for name in ("holders", "evictions", "ids")]

    @contextmanager
    def _translated_errors(self) -> Iterator[None]:
        try:
            yield
        except (redis.RedisError, OSError) as error:
            # After a failover, the open connections may still lead to the previous primary.
            with suppress(redis.RedisError, OSError):
                self._client.connection_pool.disconnect(inuse_connections=False)
            raise SlotsUnavailable(f"{type(error).__name__}: {error}") from error

    def run(self, script: Script, keys: list[str], *arguments: object) -> Any:
        """Return the result of a script. The keys must include the key prefix."""
        with self._translated_errors():
            return script.run(self._client, keys, *arguments)

    def confirm(self) -> None:
        """Wait until the replicas have the slot that was just taken. WAIT covers one connection, so only one thread may use the store."""
        with self._translated_errors():
            required = self._required_replicas(self._client)
            confirmed: Any = self._client.wait(required, CONFIRM_TIMEOUT * 1000) if required else 0
        if confirmed < required:
            raise SlotsUnavailable(f"{confirmed} of {required} replicas confirmed the slot within {CONFIRM_TIMEOUT} s")

    def _required_replicas(self, client: redis.Redis) -> int:
        """Return how many replicas must confirm a slot: `confirm_replicas`, or else one if any is online."""
        if self._confirm_replicas:
            return self._confirm_replicas
        if time.monotonic() < self._alone_until:
            return 0
        if online_replicas(client):
            return 1
        self._alone_until = time.monotonic() + REPLICA_CHECK_INTERVAL
        return 0

    def renew(self, limit: str, holders: Mapping[str, str]) -> None:
        """Renew the leases of slots. Each holder maps to its task's ID, or to '' if the holder contains the ID."""
        self.run(RENEW_SLOTS, self._keys(limit), self._settings.lease, *(word for pair in holders.items() for word in pair))

    def release(self, limit: str, holders: list[str]) -> None:
        """Release slots. This is idempotent."""
        self.run(RELEASE_SLOTS, self._keys(limit), *holders)

    def holders(self, limit: str) -> list[tuple[Holder, bool]]:
        """Return the holders of a limit, oldest first, and whether each one's lease has expired."""
        with self._translated_errors(), self._client.pipeline(transaction=False) as pipe:
            pipe.time()
            pipe.zrange(self._keys(limit)[0], 0, -1, withscores=True)
            (seconds, microseconds), leases = pipe.execute()
            for data, _ in leases:
                pipe.hget(self._keys(limit)[2], data)
            ids = pipe.execute()
        found = []
        for (data, end), id in zip(leases, ids, strict=True):
            holder = Holder.decode(data)
            found.append((holder.with_id(id.decode(errors="replace")) if id else holder, end <= seconds + microseconds / 1e6))
        return sorted(found, key=lambda item: item[0].since)

    def used(self, limit: str) -> int:
        """Return the number of slots whose leases have not expired."""
        return sum(not expired for _, expired in self.holders(limit))
