"""Collects what workers report about their limits: whether these are suspended, and RabbitMQ's lanes, which a monitor cannot list."""

from __future__ import annotations

import time
from collections.abc import Container, Iterator
from typing import Any

from prometheus_client.metrics_core import Metric

from celery_platform._brokers.lanes import Lane
from celery_platform._brokers.rabbitmq import held
from celery_platform._core.constants import HELD_LANE_EVENT, LIMITS_STATE_EVENT
from celery_platform._exporter.collector import gauge_by
from celery_platform._exporter.event_metrics import MAX_LABELS, WORKER_TIMEOUT, label


class LimitsCollector:
    """One thread records events, and others collect."""

    def __init__(self, queues: Container[str]) -> None:
        self._queues = queues
        #: Whether each worker has suspended its limits, and when it reported that (time.monotonic).
        self._workers: dict[str, tuple[bool, float]] = {}
        #: The most recently reported lanes. They are kept without further reports, because the workers may be down.
        self.lanes: list[Lane] = []

    def _recent(self) -> dict[str, tuple[bool, float]]:
        return {name: report for name, report in self._workers.items() if time.monotonic() - report[1] < WORKER_TIMEOUT}

    def record(self, event: dict[str, Any]) -> None:
        """Record a validated event. Events of other types and incomplete events are ignored."""
        if event["type"] == LIMITS_STATE_EVENT and "active" in event:
            workers, name = self._recent(), label(event["hostname"])
            if name in workers or len(workers) < MAX_LABELS:
                self._workers = workers | {name: (not event["active"], time.monotonic())}
        elif event["type"] == HELD_LANE_EVENT and event.get("queue", "") in self._queues and "name" in event:
            lane = Lane(event["queue"], held.key_of(event["name"]))
            self.lanes = [lane, *(other for other in self.lanes if other != lane)][:MAX_LABELS]

    def collect(self) -> Iterator[Metric]:
        """Yield the gauge."""
        text = "Whether the worker applies rate limits and circuit breakers on its own because Redis is unreachable (1) or not (0)."
        yield gauge_by("worker", "celery_limits_suspended", text, {name: suspended for name, (suspended, _) in self._recent().items()})
