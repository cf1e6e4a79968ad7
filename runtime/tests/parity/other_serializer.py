"""An application that sends tasks and stores results with msgpack."""

from celery import Celery, chord
from probe import outcome, wait, worker

SITE = {}
app = Celery("other_serializer")
app.conf.update(task_default_queue="default", task_serializer="msgpack", result_serializer="msgpack", accept_content=["msgpack"])


@app.task
def describe(value):
    return [repr(value), b"\xff"]


@app.task(bind=True, max_retries=1)
def fails(self):
    raise self.retry(exc=KeyError("stock"), countdown=1)


def run():
    with worker("--concurrency=1"):
        yield "binary arguments and results", repr(outcome(describe.delay({b"\x00": b"\xfe"})))
        yield "chord", repr(outcome(chord([describe.s(1), describe.s(2)])(describe.s())))
        yield "retry and failure", outcome(fails.delay())
        yield "remote control", wait("a reply", lambda: app.control.ping(timeout=5, limit=1))
