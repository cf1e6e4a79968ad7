"""Tells the exporter of 0.10.0 that a worker uses the exchange for periodic tasks, while a rolling deploy has yet to replace that exporter.

Otherwise it would accept reports from Celery's event exchange, to which producers can publish.
"""

from __future__ import annotations

from typing import Any

from celery import bootsteps

from celery_platform._core import layout


class PeriodicAnnouncement(bootsteps.StartStopStep):
    """Adds the exchange to the reply of `inspect stats`."""

    def info(self, parent: Any) -> dict[str, str]:
        """Return the announcement."""
        return {"periodic_exchange": layout.PERIODIC_EVENTS}
