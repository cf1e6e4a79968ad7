"""What workers share in Redis, so that one can put a task off for all: circuits and rate limits.

While Redis is away, tasks run as if there were neither.
"""

from __future__ import annotations

import logging
import time
from typing import Any

import redis

from celery_platform._brokers import connections
from celery_platform._brokers.redis.lua import Script
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.shared_store")


#: Seconds that Redis has to answer, and that it is left alone after it did not: a task waits once for it, not each time.
TIMEOUT, RECOVERY = 0.5, 5


class SharedState:
    """What workers share in Redis."""

    def __init__(self, client: redis.Redis, prefix: str) -> None:
        self._client, self._prefix = client, prefix
        self._away_until = 0.0

    def run(self, script: Script, keys: list[str], *arguments: object) -> Any:
        """Return what a script returns, or None while Redis is away; never raises an error of Redis."""
        if time.monotonic() < self._away_until:
            return None
        try:
            result = script.run(self._client, [self._prefix + key for key in keys], *map(str, arguments))
        except (redis.exceptions.RedisError, OSError) as error:
            if not self._away_until:
                logger.warning(
                    "Circuit breakers and rate limits are suspended while Redis is unavailable: %s: %s", type(error).__name__, error
                )
            self._away_until = time.monotonic() + RECOVERY
            return None
        if self._away_until:
            self._away_until = 0.0
            logger.info("Circuit breakers and rate limits are active again")
        return result


def shared_state_for(settings: Settings) -> SharedState | None:
    """Return the store that workers share, or None if neither the broker nor the result backend is Redis."""
    if settings.redis_store is None:
        return None
    return SharedState(connections.redis_client(settings, *settings.redis_store, TIMEOUT), settings.key_prefix)
