"""Bugs in RedBeat. In Berlin, the clocks go back from 03:00 to 02:00 on 25 October 2026, at 01:00 UTC."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from celery import Celery
from celery.schedules import schedule
from redbeat import RedBeatSchedulerEntry
from redbeat.decoder import RedBeatJSONDecoder, RedBeatJSONEncoder

BERLIN = ZoneInfo("Europe/Berlin")


def redbeat_due_at(redis_url: str) -> bool:
    """An entry is due an hour late if the clocks go back before its next run."""
    app = Celery(broker=redis_url)
    app.conf.timezone = BERLIN.key
    wait = timedelta(hours=6)

    class ExactSchedule(schedule):
        """Keeps Celery's own daylight saving bugs out of the result."""

        def remaining_estimate(self, last_run_at: datetime) -> timedelta:
            return last_run_at.astimezone(UTC) + wait - self.now().astimezone(UTC)

    def is_wrong(now: datetime) -> bool:
        entry = RedBeatSchedulerEntry("report", "report", ExactSchedule(wait, nowfun=lambda: now), last_run_at=now, app=app)
        return entry.due_at.astimezone(UTC) != now.astimezone(UTC) + wait

    assert not is_wrong(datetime(2026, 10, 20, tzinfo=BERLIN))
    return is_wrong(datetime(2026, 10, 25, tzinfo=BERLIN))


def redbeat_encoder() -> bool:
    """The second 02:30 is read back as the first."""

    def is_changed(moment: datetime) -> bool:
        return json.loads(json.dumps(moment, cls=RedBeatJSONEncoder), cls=RedBeatJSONDecoder).timestamp() != moment.timestamp()

    first = datetime(2026, 10, 25, 2, 30, tzinfo=BERLIN)
    assert not is_changed(first)
    return is_changed(first.replace(fold=1))
