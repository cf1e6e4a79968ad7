"""Crontabs and intervals where clocks are put forward and back: of Celery's own scheduler, RedBeat and django-celery-beat.

A crontab whose hours are `*` runs whenever the clock shows one of its minutes: in a repeated hour again, in a skipped one
not. One that names hours runs once for each time that it names: at the first of two, and for skipped ones when the gap
ends. So does Debian's cron (cron(8)). Intervals are real time.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from importlib.util import find_spec
from typing import Any

from celery import Celery, signals
from celery.schedules import crontab, schedule
from celery.utils.time import timezone

from celery_platform._core import patches
from celery_platform.settings import Settings

MINUTE = timedelta(minutes=1)
#: How far ahead a change of the clock is looked for: beyond a whole day, so that no day of a crontab lies behind it unseen.
LOOKAHEAD = timedelta(hours=25)


def install(app: Celery, settings: Settings) -> None:
    """Guard the schedules of this process, with RedBeat's if it is installed, and there is a Redis for them."""
    patches.CRONTAB_ESTIMATE.apply(_across_changes)
    patches.INTERVAL_ESTIMATE.apply(_in_real_time)
    if settings.redis_store and find_spec("redbeat"):
        patch_redbeat()


def remaining_estimate(entry: crontab, last_run_at: datetime, **_: Any) -> timedelta:
    """Return the real time from now to the next run, negative if it is overdue."""
    return next_run(entry, last_run_at) - _utc(entry, entry.now())


def _across_changes(estimate: Callable[..., timedelta]) -> Callable[..., timedelta]:
    """Return Celery's estimate for crontabs, corrected only where the clock changes."""

    @functools.wraps(estimate)
    def corrected(self: crontab, last_run_at: datetime, *args: Any, **kwargs: Any) -> timedelta:
        left = estimate(self, last_run_at, *args, **kwargs)
        now, zone = _utc(self, self.now()), timezone.get_timezone(self.tz)
        moments = (_utc(self, last_run_at), now, now + left)
        offsets = {(moment + shift).astimezone(zone).utcoffset() for moment in moments for shift in (-LOOKAHEAD, LOOKAHEAD)}
        return left if len(offsets) == 1 else remaining_estimate(self, last_run_at)

    return corrected


def _in_real_time(remaining: Callable[..., timedelta]) -> Callable[..., timedelta]:
    """Return how an interval tells the real time to its next run; one that is rounded to the clock is left as it is."""

    @functools.wraps(remaining)
    def steady(interval: schedule, last_run_at: datetime) -> timedelta:
        if interval.relative or not isinstance(interval.run_every, timedelta):
            return remaining(interval, last_run_at)
        due: datetime = _utc(interval, last_run_at) + interval.run_every
        return due - _utc(interval, interval.now())

    return steady


def next_run(entry: crontab, last_run_at: datetime) -> datetime:
    """Return when a crontab runs after it last ran, in UTC.

    Raises:
        RuntimeError: if it never does.
    """
    last, zone = _utc(entry, last_run_at), timezone.get_timezone(entry.tz)
    start, delta, _ = entry.remaining_delta(last.astimezone(zone))
    changes = start.fold or start.utcoffset() != (last + LOOKAHEAD).astimezone(zone).utcoffset()
    if changes and len(entry.hour) == 24:
        shown = last.replace(second=0, microsecond=0)
        for _ in range(LOOKAHEAD // MINUTE):
            shown += MINUTE
            if _matches(entry, shown.astimezone(zone)):
                return shown
    while (due := _first_moment((start + delta).replace(fold=0))) <= last:
        # In the second of two equal hours: the first one had it.
        start, delta, _ = entry.remaining_delta((start + delta).replace(fold=0))
    return due


def _utc(entry: Any, moment: datetime) -> datetime:
    aware: datetime = entry.maybe_make_aware(moment)
    return aware.astimezone(UTC)


def _matches(entry: crontab, shown: datetime) -> bool:
    return (
        shown.minute in entry.minute
        and shown.hour in entry.hour
        and shown.isoweekday() % 7 in entry.day_of_week
        and shown.day in entry.day_of_month
        and shown.month in entry.month_of_year
    )


def _first_moment(wanted: datetime) -> datetime:
    """Return the first moment at which the clock shows a local time or, if that is skipped, a later one; in UTC."""
    moment = wanted.astimezone(UTC)
    shown = moment.astimezone(wanted.tzinfo)
    if shown.replace(tzinfo=None) != wanted.replace(tzinfo=None):
        while (moment - MINUTE).astimezone(wanted.tzinfo).utcoffset() == shown.utcoffset():
            moment -= MINUTE
    return moment


def patch_redbeat() -> None:
    """Let RedBeat's entries be due when their schedules say so."""
    from redbeat import RedBeatScheduler
    from redbeat.schedulers import acquire_distributed_beat_lock

    def due_at(entry: Any) -> Any:
        if entry.last_run_at is None:
            return entry.default_now()
        left = entry.schedule.remaining_estimate(entry.last_run_at)
        # None: never again.
        return None if left is None else entry.default_now().astimezone(UTC) + max(left, timedelta())

    def acquire_lock(sender: Any, **kwargs: Any) -> None:
        if isinstance(sender.scheduler, RedBeatScheduler):
            acquire_distributed_beat_lock(sender=sender, **kwargs)

    # Once imported, RedBeat asks the scheduler of any beat for its lock. Reconnecting also lets a standby report to systemd before
    # it blocks, even if the application has imported RedBeat first.
    signals.beat_init.disconnect(acquire_distributed_beat_lock)
    signals.beat_init.connect(acquire_lock, weak=False, dispatch_uid="redbeat-lock")
    patches.REDBEAT_DUE_AT.apply(lambda _: property(due_at))
    patches.REDBEAT_ENCODER.apply(_encoding_fold)


def _encoding_fold(encode: Callable[..., Any]) -> Callable[..., Any]:
    def default(self: Any, value: object) -> Any:
        encoded = encode(self, value)
        if isinstance(value, datetime):
            # RedBeat's decoder passes every field to `datetime`.
            encoded["fold"] = value.fold
        return encoded

    return default
