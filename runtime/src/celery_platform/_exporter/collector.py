"""DOCSTRING."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from typing import Any

from prometheus_client.metrics_core import GaugeMetricFamily, Metric

from celery_platform._brokers import stats
from celery_platform._brokers.stats import BrokerStats
from celery_platform._core.constants import DEAD_LETTERS
from celery_platform._exporter.event_metrics import EventMetrics

logger = logging.getLogger("celery_platform.exporter")


class Collector:
    """Collects metrics from the broker, when Prometheus asks, and from events."""

    def __init__(self, look: Callable[[], BrokerStats], events: EventMetrics) -> None:
        self.ask = look
        self.events = events
        self._lock = threading.Lock()
        self._asked: Future[BrokerStats] | None = None
        self._up = True
        self._errors: dict[str, str] = {}

    def poll_broker(self) -> BrokerStats | None:
        """Return what the broker tells, or None if it does not in time; a look that hangs is waited for again by the next."""
        with self._lock:
            asked = self._asked
            if asked is None or asked.done():
                asked = self._asked = Future()
                threading.Thread(target=self._poll, args=(asked,), daemon=True, name="look").start()
        try:
            look, error = asked.result(stats.POLL_TIMEOUT), ""
        except Exception as problem:
            look, error = None, f"{type(problem).__name__}: {problem}"
        if self._up != (look is not None):
            self._up = look is not None
            logger.warning("The broker is reachable again" if self._up else "The broker is unreachable: %s", *([error] if error else []))
        if look is not None:
            for queue, reason in look.errors.items() - self._errors.items():
                logger.warning("Cannot read the length of queue %s: %s", queue, reason)
            self._errors = look.errors
        return look

    def _poll(self, asked: Future[BrokerStats]) -> None:
        try:
            asked.set_result(self.ask())
        except Exception as error:
            asked.set_exception(error)

    def collect(self) -> Iterator[Metric]:
        """Yield all that is not counted event by event."""
        begun = time.monotonic()
        look = self.poll_broker()
        yield _gauge("celery_broker_up", "Whether the broker is reachable (1) or not (0).", [], [((), look is not None)])
        if look:
            yield _gauge("celery_queue_length", "Number of messages waiting in the queue.", ["queue", "priority"], look.lengths.items())
            yield _gauge("celery_queue_consumers", "Number of consumers of the queue.", ["queue"], _by_name(look.consumers))
            text = "On Redis, unacknowledged messages across all queues (empty queue label). On RabbitMQ, running tasks per queue."
            held = self.events.still_running() if look.unacknowledged is None else {"": look.unacknowledged}
            yield _gauge("celery_unacknowledged", text, ["queue"], _by_name(held))
            ended = time.time() - look.first_lease if look.first_lease else 0
            text = "Seconds since the oldest lease expired without its tasks being requeued."
            yield _gauge("celery_ended_lease_seconds", text, [], [((), max(0, ended))])
            text = "Seconds since the oldest running task started, or since the oldest lease expired if that is longer."
            yield _gauge("celery_oldest_unacknowledged_seconds", text, [], [((), max(0, ended, self.events.longest_running()))])
            yield _gauge("celery_scheduled", "Number of scheduled tasks that are not yet due.", ["queue"], _by_name(look.scheduled))
            text = "Unix time at which the next scheduled task is due."
            yield _gauge("celery_next_scheduled_timestamp_seconds", text, ["queue"], _by_name(look.next_scheduled))
            letters = {} if DEAD_LETTERS in look.errors else {"": look.dead_letters}
            yield _gauge("celery_dead_letters", "Number of stored dead letters.", ["queue"], _by_name(letters))
        events, workers = self.events, self.events.known_workers()
        up = {name: worker.up for name, worker in workers.items()}
        active = {name: worker.active if worker.up else 0 for name, worker in workers.items()}
        yield _gauge("celery_worker_up", "Whether the worker is sending heartbeats (1) or not (0).", ["worker"], _by_name(up))
        yield _gauge("celery_worker_tasks_active", "Number of tasks that the worker is running.", ["worker"], _by_name(active))
        for name, text, times in (
            ("celery_queue_last_start", "Unix time at which a task from the queue last started", events.last_start),
            ("celery_queue_last_success", "Unix time at which a task from the queue last succeeded", events.last_success),
        ):
            yield _gauge(f"{name}_timestamp_seconds", f"{text}. Initially the exporter's start time.", ["queue"], _by_name(times))
        text = "Unix time at which the active beat instance last checked its schedule."
        yield _gauge("celery_beat_last_tick_timestamp_seconds", text, ["beat"], _by_name(events.ticks))
        yield _gauge(
            "celery_exporter_last_event_timestamp_seconds",
            "Unix time of the last event, or of the exporter's start if there was none.",
            [],
            [((), events.last)],
        )
        yield _gauge("celery_exporter_collect_seconds", "Seconds spent collecting these metrics.", [], [((), time.monotonic() - begun)])


def _by_name(values: dict[str, Any]) -> list[tuple[tuple[str], float]]:
    return [((name,), value) for name, value in values.copy().items()]


def _gauge(name: str, text: str, labels: list[str], samples: Iterable[tuple[tuple[str, ...], float]]) -> Metric:
    metric = GaugeMetricFamily(name, text, labels=labels)
    for values, value in samples:
        metric.add_metric(values, value)
    return metric
