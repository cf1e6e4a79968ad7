"""Collects the outcome of the workers' probes of RabbitMQ's delay queues."""

from __future__ import annotations

import math
import time
from collections.abc import Iterator
from typing import Any

from prometheus_client.metrics_core import GaugeMetricFamily, Metric

from celery_platform._observability.delay_probes import INTERVAL, PROBE_EVENT


class DelayCollector:
    """Keeps the latest report. All workers read the same probe queues, so their reports agree."""

    def __init__(self) -> None:
        self._overdue, self._received = 0.0, -math.inf

    def record(self, event: dict[str, Any]) -> None:
        """Record a validated event. Events of other types are ignored."""
        if event["type"] == PROBE_EVENT and "runtime" in event:
            self._overdue, self._received = event["runtime"], time.monotonic()

    def collect(self) -> Iterator[Metric]:
        """Yield the gauge."""
        text = "Seconds for which a worker has awaited a probe of RabbitMQ's delay queues; 0 while probes arrive. Absent without probes."
        gauge = GaugeMetricFamily("celery_delay_probe_overdue_seconds", text)
        if time.monotonic() - self._received < 3 * INTERVAL:
            gauge.add_metric([], self._overdue)
        yield gauge
