"""Reads the ages, the schedule and the runs that `celery-stack status` and the hosts' checks compare with their thresholds."""

from __future__ import annotations

import sys
import time
from contextlib import redirect_stdout
from typing import Any

from celery import Celery

from celery_platform._beat.report_store import store_for
from celery_platform._brokers.redis.set_aside import SetAsideStore
from celery_platform._brokers.stats import RedisPoller
from celery_platform._core.masking import masker
from celery_platform._core.run_records import Tallies
from celery_platform._observability import run_summary
from celery_platform._observability.regressions import Trial, failing_tasks, repaired_tasks
from celery_platform._operations.totals import longest_waits
from celery_platform.settings import Settings

#: Seconds within which a running beat renews its report.
REPORT_AGE = 30
#: Seconds to wait for the next reply of a worker. The second attempt is for busy hosts.
REPLY_TIMEOUTS = (0.5, 2)


def read_health(app: Celery, settings: Settings) -> dict[str, dict[str, Any]]:
    """Return the sections `schedule`, `work` and, on Redis, `waits`, with ages in seconds. An unreadable section has only an `error`."""
    found = {}
    for name, read in ({"schedule": _schedule, "work": _work} | ({"waits": _waits} if settings.uses_redis_broker else {})).items():
        try:
            found[name] = read(app, settings)
        except Exception as error:
            found[name] = {"error": masker(settings)(f"{type(error).__name__}: {error}")}
    return found


def _schedule(app: Celery, settings: Settings) -> dict[str, Any]:
    store, now = store_for(settings), time.time()
    report = store.load() if store else None
    records = report.with_successes(store.peek_successes(report.records), now).records.values() if store and report else ()
    if report is None or now - report.time > REPORT_AGE:
        # Task modules may add entries. Importing them is slow, and only needed to find out whether a beat is missing.
        with redirect_stdout(sys.stderr):
            app.loader.import_default_modules()
            app.finalize(auto=True)
    return {
        "entries": len(app.conf.beat_schedule or ()),
        "report_age": now - report.time if report else None,
        "tick_age": now - report.tick if report and report.tick else None,
        "overdue": {record.name: late for record in records if (record.enabled or record.pending) and (late := record.overdue(now))},
    }


def _work(app: Celery, _: Settings) -> dict[str, Any]:
    replies = run_summary.ask(app, None, REPLY_TIMEOUTS[0]) or run_summary.ask(app, None, REPLY_TIMEOUTS[1])
    found = [summary for summary in replies.values() if summary]
    tasks, queues = Tallies.merged(summary.tasks for summary in found), {queue for summary in found for queue in summary.queues}
    return {
        "workers": sorted(replies),
        "latest": {name: sum(getattr(summary.latest, name) for summary in found) for name in ("succeeded", "failed")},
        "tasks": {
            name: {"succeeded": one.succeeded, "failed": one.failed, "error": one.error} for name, one in tasks.items() if one.errors
        },
        "regressions": [one for release in {summary.release for summary in found} for one in Trial(replies, release).regressions()],
        "failing": failing_tasks(found),
        "repaired": repaired_tasks(found),
        "idle": {queue: min(summary.idle for summary in found if queue in summary.queues) for queue in queues},
    }


def _waits(_: Celery, settings: Settings) -> dict[str, Any]:
    poller = RedisPoller(settings)
    with poller.client as client:
        snapshot, now = poller.poll(), time.time()
        oldest = dict.fromkeys(poller.names, 0.0) | longest_waits(poller, snapshot)
        groups = SetAsideStore(client, poller.prefix).groups()
    return {
        "oldest": oldest,
        "expired_lease": max(0, now - (snapshot.first_lease or now)),
        "set_aside": now - groups[0].since if groups else 0,
    }
