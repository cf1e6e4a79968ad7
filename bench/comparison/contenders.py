"""The libraries that are compared, their configuration, and the settings that each must turn out to have."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

Library = Literal["celery", "dramatiq", "rq", "taskiq"]
BrokerName = Literal["Redis", "RabbitMQ"]

#: The default of Celery Platform. A measurement fails if the worker reports another value.
MAX_TASKS_PER_CHILD = 1000


@dataclass(frozen=True)
class Contender:
    """A library with one configuration."""

    label: str
    library: Library
    #: The worker's command line. `{processes}`, `{broker}` and `{log_level}` are filled in.
    command: str
    #: False keeps the library's own defaults for prefetch, threads, queue type and publisher confirms.
    equal: bool = True
    #: Settings of the runtime package, or None for a contender that does not use it.
    platform: Mapping[str, str] | None = None
    #: Settings of plain Celery.
    celery: Mapping[str, object] | None = None
    environment: Mapping[str, str] = field(default_factory=dict)
    log_level: str = "WARNING"
    stores_results: bool = False
    events: bool = False
    #: Unacknowledged messages per process.
    prefetch: int = 1
    encrypted: bool = False
    tls: bool = False
    appendfsync: str = "everysec"

    def options(self, broker: BrokerName) -> dict[str, object]:
        """Return the options for the library's module in apps/."""
        if self.celery is None:
            return {"equal": self.equal}
        events = {"worker_send_task_events": self.events, "task_send_sent_event": self.events}
        results = {"task_ignore_result": not self.stores_results, "task_track_started": self.stores_results}
        return {"celery": {**events, **results, **(_QUORUM if broker == "RabbitMQ" else {}), **self.celery}}


_LATE = {"task_acks_late": True, "task_reject_on_worker_lost": True, "worker_prefetch_multiplier": 1, "task_default_queue": "default"}
_QUORUM = {"task_default_queue_type": "quorum", "worker_detect_quorum_queues": True, "broker_transport_options": {"confirm_publish": True}}
_WORKER = "worker --concurrency={processes} --queues=default --loglevel={log_level} --without-mingle"
_TASKIQ = "taskiq worker taskiq_tasks:broker --workers={processes} --log-level={log_level}"
_DRAMATIQ = "dramatiq dramatiq_tasks --processes={processes}"
_RQ = "rq worker-pool default --num-workers={processes} --logging-level={log_level} --url={broker} --worker-class=rq_tasks.Worker"

_PLATFORM = Contender("Celery Platform", "celery", f"celery -A celery_platform.worker:app {_WORKER}", platform={}, events=True)
# Celery Platform has no gossip by default either.
_CELERY = Contender("Plain Celery", "celery", f"celery -A celery_tasks:app {_WORKER} --without-gossip", celery=_LATE)

CONTENDERS = {
    "platform": _PLATFORM,
    "celery": _CELERY,
    "celery-events": replace(_CELERY, label="Plain Celery with events", events=True),
    "platform-site": replace(_PLATFORM, label="Celery Platform, INFO log and results", log_level="INFO", stores_results=True),
    "celery-site": replace(_CELERY, label="Plain Celery, INFO log and results", log_level="INFO", stores_results=True),
    "taskiq": Contender("Taskiq", "taskiq", f"{_TASKIQ} --max-async-tasks=1 --max-threadpool-threads=1"),
    "dramatiq": Contender("Dramatiq", "dramatiq", f"{_DRAMATIQ} --threads=1", environment={"dramatiq_queue_prefetch": "1"}),
    "rq": Contender("RQ", "rq", _RQ),
    "taskiq-shipped": Contender("Taskiq as shipped", "taskiq", _TASKIQ, equal=False),
    "dramatiq-shipped": Contender("Dramatiq as shipped", "dramatiq", _DRAMATIQ, equal=False),
    "rq-shipped": Contender("RQ as shipped", "rq", _RQ, equal=False),
    "platform-prefetch": replace(_PLATFORM, label="`prefetch_multiplier: 4`", platform={"prefetch_multiplier": "4"}, prefetch=4),
    "platform-results": replace(_PLATFORM, label="Results stored", stores_results=True),
    "platform-encrypted": replace(_PLATFORM, label="Encryption", platform={"encryption": "on"}, encrypted=True),
    "platform-tls": replace(_PLATFORM, label="TLS", tls=True),
    "platform-fsync": replace(_PLATFORM, label="`redis_appendfsync: always`", appendfsync="always"),
}
