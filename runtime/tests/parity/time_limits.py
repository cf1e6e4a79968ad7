"""Tasks that set one time limit or both. The worker's default limits are scaled down to 4 and 6 seconds on the runtime."""

import os
import subprocess
import time

from celery import Celery, signals
from celery.exceptions import SoftTimeLimitExceeded
from probe import note, notes, outcome, seconds, worker

SITE = {"brokers": ["redis"]}
app = Celery("time_limits")
app.conf.task_default_queue = "default"


@signals.celeryd_init.connect
def shorten_defaults(**_):
    # The defaults are minutes, and a setting in the inventory would count as a choice.
    if "CELERY_PLATFORM_APPLICATION" in os.environ:
        signals.worker_init.connect(scale, weak=False)


def scale(sender, **_):
    vars(sender.limits.settings).update(soft_time_limit=4, time_limit=6)
    sender.limits._default_soft = 4
    sender.soft_time_limit, sender.time_limit = sender.limits.resolve(None, None, None)


def sleep(duration):
    start = time.monotonic()
    try:
        time.sleep(duration)
    except SoftTimeLimitExceeded:
        return ["interrupted", seconds(time.monotonic() - start, 2)]
    return "finished"


short_hard = app.task(name="short_hard", time_limit=2)(sleep)
long_hard = app.task(name="long_hard", time_limit=30)(sleep)
long_soft = app.task(name="long_soft", soft_time_limit=9)(sleep)
both = app.task(name="both", soft_time_limit=1.5, time_limit=20)(sleep)
neither = app.task(name="neither")(sleep)


@app.task(time_limit=2, autoretry_for=(Exception,), default_retry_delay=1)
def retried():
    note("retried")
    time.sleep(30)


@app.task(time_limit=2)
def convert():
    subprocess.Popen(["sh", "-c", 'sleep 6; echo true > "$PROBE_FOLDER/converted.notes"']).wait()


@app.task
def follow(_):
    note("followed")


def run():
    with worker("--concurrency=9"):
        convert.delay()
        results = {
            "hard limit alone": short_hard.apply_async((30,), link=follow.s()),
            "hard limit of a call": neither.apply_async((30,), time_limit=2),
            "hard limit above the default soft limit": long_hard.delay(8),
            "soft limit above the default hard limit": long_soft.delay(30),
            "both limits": both.delay(30),
            "hard limit with autoretry_for": retried.delay(),
            "no limit": neither.delay(8),
        }
        for name, result in results.items():
            yield name, outcome(result) if name != "no limit" else outcome(result)[1] == "finished"
        yield "runs and callbacks after a hard limit", [len(notes("retried")), len(notes("followed"))]
        yield "subprocess outlives a hard limit", bool(notes("converted"))
