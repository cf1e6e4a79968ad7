"""The gevent pool, with a module that patches the standard library itself."""

import sys

if "worker" in sys.argv or "check" in sys.argv:
    from gevent import monkey

    monkey.patch_all()

import time

from celery import VERSION, Celery, chord, current_task, signals
from probe import note, notes, outcome, wait, worker

SITE = {}
app = Celery("green")


@signals.task_postrun.connect
def finished(task_id, state, **_):
    note(task_id, state)


@app.task(bind=True)
def meet(self, count):
    note("arrived")
    notes("arrived", count)
    return current_task.request.id == self.request.id


@app.task
def total(values):
    return sum(values)


@app.task(bind=True)
def retried(self):
    if not self.request.retries:
        raise self.retry(countdown=1)
    return self.request.retries


@app.task
def waits_for_another():
    return total.delay([1, 2]).get(timeout=60)


@app.task(bind=True)
def sleeps(self, seconds):
    note(f"started-{self.request.id}")
    try:
        time.sleep(seconds)
    except Exception as error:
        return type(error).__name__
    finally:
        note(f"cleaned-{self.request.id}", True)
    return "slept"


def run():
    with worker("--pool=gevent", "--concurrency=20") as one:
        yield "chord of concurrent tasks", outcome(chord([meet.s(10) for _ in range(10)], total.s())())
        yield "retry", outcome(retried.delay())
        yield "get() in a task", outcome(waits_for_another.delay())
        yield "soft limit", outcome(sleeps.apply_async((2,), soft_time_limit=1))
        limited = sleeps.apply_async((600,), time_limit=1)
        yield "hard limit", [outcome(limited), notes(f"cleaned-{limited.id}", 1)]
        if VERSION[:2] >= (5, 5):
            revoked = sleeps.delay(600)
            notes(f"started-{revoked.id}", 1)
            revoked.revoke(terminate=True)
            yield "terminate", [outcome(revoked), notes(f"cleaned-{revoked.id}", 1)]
        (stats,) = wait("the statistics", app.control.inspect(timeout=5, limit=1).stats).values()
        yield "pool", stats["pool"]
        last = sleeps.delay(3)
        notes(f"started-{last.id}", 1)
        yield "graceful stop", [one.stop(), outcome(last)]
