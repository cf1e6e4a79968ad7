"""Stores each pause in Redis as the only member of a sorted set, which is the one data type whose content monitors may read."""

from __future__ import annotations

from collections.abc import Sequence

from redis import Redis, exceptions

from celery_platform._brokers.connections import redis_client
from celery_platform._brokers.pauses.model import READ_TIMEOUT, Pause, PauseFailed, Refusals, storage_name
from celery_platform._brokers.redis.lua import Script
from celery_platform.settings import Settings

PAUSE = Script("pause")


class RedisPauses:
    """See PauseStore."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.refused = Refusals()
        self.client = self._client(READ_TIMEOUT)

    def _client(self, timeout: float) -> Redis:
        return redis_client(self.settings, self.settings.broker_url, self.settings.broker_password, timeout)

    def _key(self, queue: str) -> str:
        return self.settings.key_prefix + storage_name(queue)

    def _read(self, queues: Sequence[str]) -> dict[str, Pause]:
        with self.client.pipeline(transaction=False) as pipe:
            for queue in queues:
                pipe.zrange(self._key(queue), 0, 0)
            replies = pipe.execute(raise_on_error=False)
        pauses = {}
        for queue, reply in zip(queues, replies, strict=True):
            self.refused.note(queue, reply if isinstance(reply, exceptions.NoPermissionError) else None)
            if isinstance(reply, Exception):
                # A key of another type belongs to someone else.
                if not isinstance(reply, exceptions.NoPermissionError) and "WRONGTYPE" not in str(reply):
                    raise reply
            elif reply:
                pauses[queue] = Pause.decode(reply[0])
        return pauses

    def flagged(self, queues: Sequence[str]) -> set[str]:
        """See PauseStore."""
        return set(self._read(queues))

    def get(self, queue: str) -> Pause | None:
        """See PauseStore."""
        return self._read([queue]).get(queue)

    def add(self, queue: str, pause: Pause) -> None:
        """See PauseStore. A pause that too few replicas confirm is withdrawn, because a failover would end it unnoticed."""
        key, stored = self._key(queue), pause.encode()
        with self._client(self.settings.confirm_timeout + READ_TIMEOUT) as client:
            try:
                PAUSE.run(client, [key], stored)
            except exceptions.ResponseError as error:
                raise PauseFailed(f"Redis refused to write the key {key}: {error}") from error
            if problem := self._wait_for_replicas(client):
                client.zrem(key, stored)
                raise PauseFailed(f"Queue {queue} was not paused, because {problem}")
        if not self.get(queue):
            raise PauseFailed(f"Queue {queue} was not paused. Check that the key {key} is readable and has no other use")

    def remove(self, queue: str) -> None:
        """See PauseStore. If too few replicas confirm, the pause is restored, because a failover would restore it unnoticed."""
        if not (pause := self.get(queue)):
            return
        with self._client(self.settings.confirm_timeout + READ_TIMEOUT) as client:
            client.delete(self._key(queue))
            if problem := self._wait_for_replicas(client):
                PAUSE.run(client, [self._key(queue)], pause.encode())
                raise PauseFailed(f"Queue {queue} is still paused, because {problem}")

    def _wait_for_replicas(self, client: Redis) -> str:
        """Wait for the writes on the client's only connection. Return the problem, or an empty string."""
        wanted, timeout = self.settings.confirm_replicas, self.settings.confirm_timeout
        confirmed = client.wait(wanted, timeout * 1000) if wanted else 0
        return f"only {confirmed} of {wanted} replicas confirmed the change within {timeout} s" if confirmed < wanted else ""

    def close(self) -> None:
        """See PauseStore."""
        self.client.connection_pool.disconnect()
