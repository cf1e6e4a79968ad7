"""Production behaviour for any Celery application, without changing its code."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from celery_platform.settings import BadSettings, Settings, load_settings

if TYPE_CHECKING:
    from celery import Celery

__all__ = ["BadSettings", "Settings", "load", "load_settings"]
__version__ = "0.3.0"


def load(role: Literal["worker", "producer", "monitor"] = "worker") -> Celery:
    """Return the application that CELERY_PLATFORM_APPLICATION names, with what this package gives to the role of the process.

    Args:
        role: `worker` is for beat as well. A `producer` only sends tasks and reads results. A `monitor` gets an empty application
            with the way to the broker.

    Raises:
        BadSettings: if the settings cannot be worked with.
    """
    from celery_platform import loading

    return {"worker": loading.load_worker, "producer": loading.load_producer, "monitor": loading.load_monitor}[role]()
