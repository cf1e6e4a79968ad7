"""Flushes OpenTelemetry data before a pool process exits.

The SDK exports spans every five seconds, metrics every minute, and the remainder when Python exits. Prefork processes skip exit handlers
(Worker._do_exit in billiard/pool.py, 4.3), so every stop, deployment or process replacement would lose the latest data.
"""

from __future__ import annotations

import sys
import threading

from celery import signals

#: The function that returns the provider, for each OpenTelemetry module that an application may import.
PROVIDERS = {"opentelemetry.trace": "get_tracer_provider", "opentelemetry.metrics": "get_meter_provider"}

#: Seconds that an exiting process waits for the collector. Its replacement accepts tasks only afterwards.
FLUSH_TIMEOUT = 3


def _flush(**_: object) -> None:
    providers = [getattr(sys.modules[module], get)() for module, get in PROVIDERS.items() if module in sys.modules]
    # Without the SDK, the API's providers collect nothing and have no `force_flush`.
    threads = [threading.Thread(target=p.force_flush, daemon=True) for p in providers if hasattr(p, "force_flush")]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(FLUSH_TIMEOUT / len(threads))


def install() -> None:
    """Flush OpenTelemetry data whenever a process of a worker's pool exits."""
    signals.worker_process_shutdown.connect(_flush, weak=False)
