"""Counts and times tasks by the events that workers, beat and producers send.

Events that are sent while there is no connection are lost: counters tell of what was seen.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from prometheus_client import CollectorRegistry, Counter, Histogram

from celery_platform._compat.delayed_delivery import DELAY_PREFIX
from celery_platform._core.messages import MALFORMED_ERRORS, storable
from celery_platform._dead_letters.model import REASONS
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.event_metrics")

#: Seconds for which a worker without heartbeat counts as up, and for which one that nobody expects is remembered.
WORKER_TIMEOUT, WORKER_EXPIRY = 30, 3600
#: Seconds beyond its time limit after which a task that seems to run has ended without an event.
GRACE = 60
#: Names of tasks and workers at most, and their length.
MAX_LABELS, MAX_LABEL_LENGTH = 300, 200
#: What stands for names beyond these, and for queues that are not of the site.
OTHER = "other"
STATES = {f"task-{state}": state for state in ("sent", "received", "started", "succeeded", "failed", "rejected", "revoked", "retried")}
BUCKETS = (0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600)


class LabelLimiter:
    """Lets a name be a label while there are not too many."""

    def __init__(self) -> None:
        self.known: set[str] = set()

    def __call__(self, name: str) -> str:
        """Return it as a label, or what stands for it."""
        name = label(name)
        if name in self.known:
            return name
        if len(self.known) >= MAX_LABELS:
            return OTHER
        self.known.add(name)
        return name


def label(name: str) -> str:
    """Return a name as a label: short, and valid UTF-8, without which no metric at all could be written."""
    return storable(name[:MAX_LABEL_LENGTH])[:MAX_LABEL_LENGTH]


@dataclass(slots=True)
class Task:
    """What is remembered of a task; times are those of the hosts that told them, in seconds since the epoch."""

    name: str = ""
    queue: str = ""
    #: When it was sent, or may run at the earliest.
    sent: float | None = None
    started: float | None = None


@dataclass(slots=True)
class Worker:
    """A worker: when it was last heard of (time.monotonic), whether it stopped since, and how many tasks it ran then."""

    heard: float
    stopped: bool
    active: int = 0

    @property
    def up(self) -> bool:
        """Whether it lives."""
        return not self.stopped and time.monotonic() - self.heard < WORKER_TIMEOUT


class EventMetrics:
    """What the events told. One thread adds to it, others read it."""

    def __init__(self, settings: Settings, registry: CollectorRegistry, expected: Iterable[str] = (), most_tasks: int = 100_000) -> None:
        self.expected = frozenset(expected)
        self.most_tasks = most_tasks
        self.longest = settings.time_limit + GRACE
        self.queues = {queue.name for queue in settings.queues}
        self.names = LabelLimiter()
        self.tasks: dict[str, Task] = {}
        #: Queue, start and worker of the tasks that run, by id; the oldest first.
        self.running: dict[str, tuple[str, float, str]] = {}
        self.workers = {name: Worker(time.monotonic(), stopped=True) for name in self.expected}
        self.ticks: dict[str, float] = {}
        # Without these, the age of what never happened would be that of the epoch.
        self.last = time.time()
        self.last_start = dict.fromkeys(self.queues, time.time())
        self.last_success = dict(self.last_start)

        self.received = Counter("celery_exporter_events", "Number of Celery events received.", registry=registry)
        self.states = Counter("celery_tasks", "Number of task events by state.", ["task", "queue", "state"], registry=registry)
        self.dead = Counter("celery_dead_letters", "Number of tasks that failed permanently.", ["queue", "reason"], registry=registry)
        # The first of a counter that is not there yet is no increase to Prometheus.
        for queue in self.queues:
            for reason in REASONS:
                self.dead.labels(queue, reason)
        options: dict[str, Any] = {"labelnames": ["task"], "buckets": BUCKETS, "registry": registry}
        self.runtime = Histogram("celery_task_runtime_seconds", "Run time of successful tasks in seconds.", **options)
        self.wait = Histogram("celery_task_wait_seconds", "Seconds that tasks waited to start after being sent or due.", **options)

    def record(self, event: Any) -> None:
        """Note an event; one of an unexpected form may come from anybody who can send events, and is left out."""
        self.last = time.time()
        self.received.inc()
        try:
            kind = event["type"]
            if kind in STATES:
                self._task(STATES[kind], event)
            elif kind == "task-dead-lettered":
                reason = event["reason"] if event["reason"] in REASONS else OTHER
                self.dead.labels(self._queue(event["queue"]), reason).inc()
            elif kind in ("worker-online", "worker-heartbeat", "worker-offline"):
                self._worker(label(event["hostname"]), kind != "worker-offline", int(event.get("active") or 0))
            elif kind == "beat-tick" and ((name := label(event["hostname"])) in self.ticks or len(self.ticks) < MAX_LABELS):
                self.ticks[name] = self.last
        except MALFORMED_ERRORS as error:
            logger.debug("Ignored a malformed event: %s", error)

    def _queue(self, name: str) -> str:
        return name if name in self.queues or not name else OTHER

    def _task(self, state: str, event: dict[str, Any]) -> None:
        id, when = event["uuid"], float(event["timestamp"])
        task = self.tasks.get(id)
        if task is None:
            task = self.tasks[id] = Task()
            if len(self.tasks) > self.most_tasks:
                del self.tasks[next(iter(self.tasks))]
        if name := event.get("name"):
            task.name = self.names(name)
        # One that is sent with a countdown to RabbitMQ goes by way of no queue.
        if queue := event.get("queue") or DELAY_PREFIX.sub("", event.get("routing_key") or ""):
            task.queue = self._queue(queue)
        self.states.labels(task.name, task.queue, state).inc()
        if state == "sent":
            eta = event.get("eta")
            task.sent = max(when, datetime.fromisoformat(eta).timestamp()) if eta else when
            if event.get("retries"):
                task.started = None
            elif task.started:
                # A worker can be faster than its sender, who waits for the broker to confirm.
                self.wait.labels(task.name).observe(max(0, task.started - task.sent))
        elif state == "started":
            task.started = when
            self.last_start[task.queue] = self.last
            self.running[id] = (task.queue, when, label(event["hostname"]))
            if len(self.running) > self.most_tasks:
                del self.running[next(iter(self.running))]
            if task.sent:
                self.wait.labels(task.name).observe(max(0, when - task.sent))
        elif state != "received":
            self.running.pop(id, None)
            if state == "succeeded":
                self.runtime.labels(task.name).observe(float(event["runtime"]))
                self.last_success[task.queue] = self.last
            if state != "retried" and task.sent and task.started:
                del self.tasks[id]

    def _worker(self, name: str, up: bool, active: int) -> None:
        if name in self.workers or len(self.workers) < MAX_LABELS:
            self.workers[name] = Worker(time.monotonic(), not up, active if up else 0)

    def known_workers(self) -> dict[str, Worker]:
        """Return the workers, and forget those that nobody expects and that said goodbye or have been away for long."""
        for name, worker in list(self.workers.items()):
            if name not in self.expected and (worker.stopped or time.monotonic() - worker.heard > WORKER_EXPIRY):
                del self.workers[name]
        return self.workers.copy()

    def longest_running(self) -> float:
        """Return the seconds since the oldest running task started, or 0 if no task is running."""
        self.still_running()
        return max((time.time() - start for _, start, _ in list(self.running.values())), default=0)

    def still_running(self) -> dict[str, int]:
        """Return how many tasks run, by queue, and forget those whose end was not told."""
        found = dict.fromkeys(self.queues, 0)
        for id, (queue, start, name) in list(self.running.items()):
            worker = self.workers.get(name)
            if (worker is None or worker.up) and time.time() - start < self.longest:
                found[queue] = found.get(queue, 0) + 1
            else:
                self.running.pop(id, None)
        return found
