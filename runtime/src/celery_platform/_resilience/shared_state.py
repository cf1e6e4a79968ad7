"""The state of circuit breakers and rate limits, which all workers share in Redis.

While Redis is unavailable, tasks run without either.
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


#: Seconds to wait for a reply, and seconds to skip Redis after an error, so that not every task waits for the timeout.
TIMEOUT, RECOVERY = 0.5, 5


class SharedState:
    """Runs the scripts of circuit breakers and rate limits, and tolerates an unavailable Redis."""

    def __init__(self, client: redis.Redis, prefix: str) -> None:
        self._client, self._prefix = client, prefix
        self._suspended_until = 0.0

    def run(self, script: Script, keys: list[str], *arguments: object) -> Any:
        """Return a script's result, or None while Redis is unavailable. Never raises a Redis error."""
        if time.monotonic() < self._suspended_until:
            return None
        try:
            result = script.run(self._client, [self._prefix + key for key in keys], *map(str, arguments))
        except (redis.exceptions.RedisError, OSError) as error:
            if not self._suspended_until:
                logger.warning(
                    "Circuit breakers and rate limits are suspended while Redis is unavailable: %s: %s", type(error).__name__, error
                )
            self._suspended_until = time.monotonic() + RECOVERY
            return None
        if self._suspended_until:
            self._suspended_until = 0.0
            logger.info("Circuit breakers and rate limits are active again")
        return result


def shared_state_for(settings: Settings) -> SharedState | None:
    """Return the store that workers share, or None if neither the broker nor the result backend is Redis."""
    if settings.redis_store is None:
        return None
    return SharedState(connections.state_client(settings, *settings.redis_store, TIMEOUT), settings.key_prefix)
