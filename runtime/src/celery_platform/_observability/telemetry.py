"""OpenTelemetry in workers: what a process has gathered is sent before it ends.

The SDK sends spans every five seconds and metrics every minute, and the rest when Python ends. The processes of the pool `prefork`
end without that (billiard/pool.py, Worker._do_exit, 4.3), so each stop, deployment or replaced process would lose what it did last.
"""

from __future__ import annotations

import sys
import threading
from typing import Any

from celery import Celery, signals

from celery_platform.settings import Settings

#: Where an application's providers are, once it has imported OpenTelemetry.
PROVIDERS = {"opentelemetry.trace": "get_tracer_provider", "opentelemetry.metrics": "get_meter_provider"}

#: Seconds for which the end of a process waits for the collector: a new process takes tasks only after that.
FLUSH_TIMEOUT = 3


def _flush(**_: Any) -> None:
    providers = [getattr(sys.modules[module], get)() for module, get in PROVIDERS.items() if module in sys.modules]
    # Those of the API alone gather nothing.
    waiting = [threading.Thread(target=p.force_flush, daemon=True) for p in providers if hasattr(p, "force_flush")]
    for thread in waiting:
        thread.start()
    for thread in waiting:
        thread.join(FLUSH_TIMEOUT / len(waiting))


def install(app: Celery, settings: Settings) -> None:
    """Let each process of a worker's pool do so."""
    signals.worker_process_shutdown.connect(_flush, weak=False)
