"""The slots of concurrency limits in Redis. A slot is a lease, which is timed by the Redis server's clock."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple
from uuid import uuid4

import redis

from celery_platform._brokers import connections
from celery_platform._brokers.redis.lua import Script
from celery_platform._core.messages import MAX_NAME_LENGTH, is_number, storable
from celery_platform._core.urls import parse_nodes
from celery_platform.exceptions import BadSettings, SlotsUnavailable
from celery_platform.settings import Settings

TAKE_SLOT, RENEW_SLOTS, RELEASE_SLOTS = (Script(name) for name in ("take_slot", "renew_slots", "release_slots"))
#: Seconds to wait for a reply, and for the replicas to confirm a slot.
TIMEOUT, CONFIRM_TIMEOUT = 3, 2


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

    def encode(self) -> str:
        """Return the holder as it is stored in Redis."""
        return json.dumps(self)


def _bounded(value: object) -> str:
    return storable(str(value)[:MAX_NAME_LENGTH])


def _server(url: str) -> tuple[str, int]:
    return parse_nodes(url)[0].address


class Attempt(NamedTuple):
    """The outcome of an attempt to take a slot."""

    taken: bool
    #: Seconds until the next attempt, or None if no further attempt can be scheduled within the horizon.
    countdown: int | None
    #: The holders that have lost their slots because they did not renew them.
    evicted: list[Holder]


class SlotStore:
    """Takes, renews, releases and lists slots. Limits are named by their patterns. All methods raise SlotsUnavailable on errors."""

    def __init__(self, settings: Settings) -> None:
        if settings.redis_store is None:
            raise BadSettings("Concurrency limits require Redis as the broker or the result backend")
        self._client = connections.redis_client(settings, *settings.redis_store, TIMEOUT)
        self._settings = settings
        # The setting describes the broker, and the result backend may be another server.
        self._confirm_replicas = settings.confirm_replicas if _server(settings.redis_store[0]) == _server(settings.broker_url) else 0

    def _keys(self, limit: str) -> list[str]:
        return [f"{self._settings.key_prefix}concurrency:{limit}:{name}" for name in ("holders", "evictions", "pacing")]

    @contextmanager
    def _translated_errors(self) -> Iterator[None]:
        try:
            yield
        except (redis.RedisError, OSError) as error:
            # After a failover, the open connections may still lead to the previous primary.
            with suppress(redis.RedisError, OSError):
                self._client.connection_pool.disconnect(inuse_connections=False)
            raise SlotsUnavailable(f"{type(error).__name__}: {error}") from error

    def take(self, limit: str, holder: str, horizon: int) -> Attempt:
        """Try to take a slot, and wait until the replicas have it. After an error, the slot may have been taken and must be released."""
        slots, lease = self._settings.concurrency_limits[limit], self._settings.lease
        # WAIT covers only the writes of its own connection.
        with self._translated_errors(), self._client.client() as client:  # type: ignore[no-untyped-call]
            countdown, *evicted = TAKE_SLOT.run(client, self._keys(limit), holder, slots, lease, horizon)
            if countdown == 0 and (required := self._required_replicas(client)):
                confirmed: Any = client.wait(required, CONFIRM_TIMEOUT * 1000)
                if confirmed < required:
                    raise redis.TimeoutError(f"{confirmed} of {required} replicas confirmed the slot within {CONFIRM_TIMEOUT} s")
        return Attempt(countdown == 0, countdown if countdown > 0 else None, [Holder.decode(data) for data in evicted])

    def _required_replicas(self, client: redis.Redis) -> int:
        """Return how many replicas must confirm a slot: `confirm_replicas`, or else one if any is online."""
        if self._confirm_replicas:
            return self._confirm_replicas
        try:
            info: Any = client.info("replication")
        except redis.ResponseError:
            # Some providers do not allow INFO.
            return 0
        return int(any(isinstance(replica, dict) and replica.get("state") == "online" for replica in info.values()))

    def renew(self, limit: str, holders: list[str]) -> None:
        """Renew the leases of slots."""
        with self._translated_errors():
            RENEW_SLOTS.run(self._client, self._keys(limit), self._settings.lease, *holders)

    def release(self, limit: str, holders: list[str], duration: float | None = None) -> None:
        """Release slots. This is idempotent. `duration` is the number of seconds for which the slot was held."""
        with self._translated_errors():
            RELEASE_SLOTS.run(self._client, self._keys(limit), "" if duration is None else duration, *holders)

    def holders(self, limit: str) -> list[tuple[Holder, bool]]:
        """Return the holders of a limit, oldest first, and whether each one's lease has expired."""
        with self._translated_errors(), self._client.pipeline(transaction=False) as pipe:
            pipe.time()
            pipe.zrange(self._keys(limit)[0], 0, -1, withscores=True)
            (seconds, microseconds), leases = pipe.execute()
        found = [(Holder.decode(data), end <= seconds + microseconds / 1e6) for data, end in leases]
        return sorted(found, key=lambda item: item[0].since)

    def used(self, limit: str) -> int:
        """Return the number of slots whose leases have not expired."""
        return sum(not expired for _, expired in self.holders(limit))
