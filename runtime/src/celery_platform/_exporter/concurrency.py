"""The gauges of concurrency limits.

Workers read the usage from Redis and send it as events, because the exporter has access only to the broker, which may be RabbitMQ.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, NamedTuple

from prometheus_client.metrics_core import Metric

from celery_platform._core.constants import SLOT_USAGE_EVENT
from celery_platform._exporter.collector import gauge_by
from celery_platform._exporter.event_metrics import MAX_LABELS, WORKER_TIMEOUT, label


class Usage(NamedTuple):
    """The latest report on a limit. `received` is from time.monotonic."""

    slots: float
    used: float
    received: float


class ConcurrencyCollector:
    """Collects the usage of the limits that a worker has reported recently. One thread records events, and others collect."""

    def __init__(self) -> None:
        self._limits: dict[str, Usage] = {}

    def _recent(self) -> dict[str, Usage]:
        return {limit: usage for limit, usage in self._limits.copy().items() if time.monotonic() - usage.received < WORKER_TIMEOUT}

    def record(self, event: dict[str, Any]) -> None:
        """Record a validated event. Events of other types and incomplete events are ignored."""
        if event["type"] != SLOT_USAGE_EVENT or not event.keys() >= {"name", "slots", "active"}:
            return
        limits, limit = self._recent(), label(event["name"])
        if limit in limits or len(limits) < MAX_LABELS:
            self._limits = limits | {limit: Usage(event["slots"], event["active"], time.monotonic())}

    def collect(self) -> Iterator[Metric]:
        """Yield the gauges."""
        recent = self._recent()
        slots = {limit: usage.slots for limit, usage in recent.items()}
        used = {limit: usage.used for limit, usage in recent.items()}
        yield gauge_by("limit", "celery_concurrency_slots", "Number of slots of the concurrency limit.", slots)
        yield gauge_by("limit", "celery_concurrency_slots_used", "Number of tasks that hold a slot of the limit.", used)
