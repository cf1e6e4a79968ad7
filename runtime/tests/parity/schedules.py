"""Beat with an application's own scheduler, and the schedule classes as that process has them."""

import inspect
import itertools
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from celery import Celery, signals
from celery.beat import Scheduler
from celery.schedules import crontab, schedule
from celery.utils.time import ffwd
from probe import Service, attempt, note, notes

SITE = {"brokers": ["redis"]}
ZONE = ZoneInfo("Europe/Berlin")
app = Celery("schedules")
app.conf.update(timezone=ZONE.key, beat_scheduler="schedules:Own", beat_schedule={"often": {"task": "work", "schedule": 1, "args": [1]}})


@app.task(name="work")
def work(number):
    """`check` refuses an application that has a schedule but no task."""


class Own(Scheduler):
    # RedBeat's receiver of beat_init would take this for its own attribute.
    lock_key, lock_timeout, lock = "own", 5, None

    def tick(self, extra=None):
        # Celery accepts None for "do not sleep".
        return super().tick() or None

    def apply_async(self, entry, **options):
        note("sent", [entry.name, entry.args, self.lock, str(inspect.signature(self.tick)), self.tick.__name__])


class Later(ffwd):
    def __radd__(self, other):
        return super().__radd__(other) + timedelta(seconds=30)


def left(entry, last, now, *arguments):
    entry.nowfun = lambda: now
    return attempt(lambda: entry.remaining_estimate(last, *arguments).total_seconds())


@signals.beat_init.connect
def observe(**_):
    now = datetime(2031, 1, 15, 0, 10, tzinfo=ZONE)
    entries = [crontab(), crontab(minute="*/20"), crontab(30, 9), crontab(0, 0, day_of_week="mon"), crontab(0, 4, day_of_month=31)]
    entries += [schedule(90), schedule(timedelta(hours=5), relative=True)]
    recent = now - timedelta(minutes=45)
    lasts = [recent, recent.astimezone(UTC), recent.replace(tzinfo=None), now - timedelta(days=9)]
    note("seen", ["estimates", [left(entry, last, now) for entry, last in itertools.product(entries, lasts)]])
    note("seen", ["due", [list(entry.is_due(last)) for entry, last in itertools.product(entries, lasts)]])
    note("seen", ["positional ffwd", left(crontab(30, 9), recent, now, Later)])
    note("seen", ["impossible date", attempt(lambda: left(crontab(0, 0, day_of_month=30, month_of_year=2), recent, now))])
    methods = (crontab.remaining_estimate, schedule.remaining_estimate)
    note("seen", ["introspection", [[method.__qualname__, str(inspect.signature(method)), method.__doc__] for method in methods]])
    app.conf.beat_cron_starting_deadline = 600
    note("seen", ["starting deadline", [list(entry.is_due(lasts[-1])) for entry in entries[:5]]])
    # The clock goes back from 03:00 to 02:00 one minute later.
    before = datetime(2031, 10, 26, 2, 59, tzinfo=ZONE)
    note("seen", ["repeated hour", left(crontab(minute="*/20"), before, before)])


def run():
    beat = Service("beat", "beat", "--loglevel=INFO")
    try:
        yield "sent", notes("sent", 2)[:2]
    finally:
        beat.kill()
    yield from notes("seen", 7)
    yield "errors", beat.log().count("Traceback")
