"""A Broadcast queue. Plain Celery 5.7 does not deliver these tasks on Redis."""

from celery import Celery
from kombu import Queue
from kombu.common import Broadcast
from probe import note, notes, outcome, worker

SITE = {"brokers": ["rabbitmq"]}
app = Celery("broadcasts")
app.conf.update(
    task_default_queue="default",
    task_queues=(Queue("default"), Broadcast("everyone")),
    task_routes={"routed": {"queue": "everyone", "exchange": "everyone"}},
)


def record(self, subject):
    note(subject, self.request.hostname)


routed = app.task(name="routed", bind=True, ignore_result=True)(record)
ordinary = app.task(name="ordinary", bind=True)(record)


def run():
    with worker("--concurrency=1", name="first"), worker("--concurrency=1", name="second"):
        routed.delay("route")
        routed.apply_async(("countdown",), countdown=3)
        ordinary.apply_async(("queue of a call",), queue="everyone", ignore_result=True)
        outcome(ordinary.apply_async(("ordinary countdown",), countdown=4))
        for subject in ("route", "countdown", "queue of a call"):
            yield subject, sorted(notes(subject, 2))
        yield "ordinary countdown", len(notes("ordinary countdown"))
