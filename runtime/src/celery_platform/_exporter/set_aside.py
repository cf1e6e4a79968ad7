"""Builds the gauge of set-aside tasks for each scrape."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterator

from prometheus_client.metrics_core import Metric

from celery_platform._brokers.connections import redis_client
from celery_platform._brokers.redis.set_aside import SetAsideStore
from celery_platform._exporter.collector import gauge_by
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.exporter")

#: Seconds to wait for Redis. The other collectors share the scrape's time limit.
TIMEOUT = 1
#: Maximum number of task names in the gauge. The names with the most tasks are kept.
MAX_NAMES = 200


class SetAsideCollector:
    """Collects `celery_set_aside_tasks`. The gauge has no samples on RabbitMQ, or while Redis cannot be read."""

    def __init__(self, settings: Settings) -> None:
        self._store: SetAsideStore | None = None
        self._failed = False
        if settings.uses_redis_broker:
            self._store = SetAsideStore(redis_client(settings, settings.broker_url, settings.broker_password, TIMEOUT), settings.key_prefix)

    def collect(self) -> Iterator[Metric]:
        """Yield the gauge. An error is logged once, and does not hide the other metrics."""
        counts: Counter[str] = Counter()
        try:
            counts = self._store.counts() if self._store else counts
            self._failed = False
        except Exception as error:
            if not self._failed:
                logger.warning("Cannot count the set-aside tasks: %s: %s", type(error).__name__, error)
            self._failed = True
        yield gauge(counts)


def gauge(counts: Counter[str]) -> Metric:
    """Return the gauge for the numbers of set-aside tasks by name."""
    return gauge_by(
        "task", "celery_set_aside_tasks", "Number of tasks that are set aside. Redis only.", dict(counts.most_common(MAX_NAMES))
    )
