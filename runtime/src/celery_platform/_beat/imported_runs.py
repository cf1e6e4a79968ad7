"""Continues the schedule of another beat from its last run times, which a migration or a restore leaves in the services' home directory."""

from __future__ import annotations

import json
import logging
from datetime import datetime
from pathlib import Path

from celery.beat import Scheduler

from celery_platform._beat import entries

logger = logging.getLogger("celery_platform.beat")

#: A JSON object with the Unix time of each entry's last run, by the entry's name.
FILE_NAME = "beat-last-runs.json"


def apply(scheduler: Scheduler) -> None:
    """Give the imported times to the entries that have never run here, and delete the file. django-celery-beat has its own times.

    Each imported time counts as a run. Otherwise `periodic list` would not show it, and the next backup would lack it.

    Raises:
        Exception: any error of the scheduler's storage. The file then stays for the next start.
    """
    path = Path.home() / FILE_NAME
    try:
        times = json.loads(path.read_bytes())
    except (OSError, ValueError):
        return
    kind = entries.kind_of(type(scheduler))
    for name, time in times.items():
        moment = datetime.fromtimestamp(time, scheduler.app.timezone)
        if kind == entries.FILE:
            entry = scheduler.schedule.get(name)
            if entry and not entry.total_run_count:
                entry.last_run_at, entry.total_run_count = moment, 1
        elif kind == entries.REDBEAT:
            entry = entries.find_entry(scheduler.app, kind, name)
            if entry and not entry.total_run_count:
                # Unlike reschedule(), this also counts the run.
                entry.next(moment)
    scheduler.sync()
    path.unlink()
    logger.info("The schedule continues from the last runs of the previous beat")
