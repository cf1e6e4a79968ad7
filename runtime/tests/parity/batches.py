"""celery-batches: full batches, their results, and a batch whose process is killed."""

import os
import signal

from celery import Celery
from celery_batches import Batches
from probe import note, notes, outcome, worker

SITE = {"as_producer": True, "requirements": ["celery-batches==0.11", "celery==5.6.3", "kombu==5.6.*"]}
app = Celery("batches")


@app.task(base=Batches, flush_every=4, flush_interval=600)
def double(requests):
    note("sizes", len(requests))
    for request in requests:
        app.backend.mark_as_done(request.id, 2 * request.args[0], request=request)


@app.task(base=Batches, flush_every=4, flush_interval=600)
def die(requests):
    note("killed", len(requests))
    os.kill(os.getpid(), signal.SIGKILL)


@app.task
def other():
    return "ran"


def run():
    with worker("--concurrency=2"):
        results = [double.delay(number) for number in range(8)]
        yield "results of batches", [outcome(result) for result in results]
        yield "sizes of batches", notes("sizes", 2)
        for _ in range(8):
            die.delay()
        yield "a task after killed batches", [notes("killed", 2), outcome(other.delay())]
