"""`worker_direct`. The roles' RabbitMQ users may not declare queues, so `check` refuses the setting there."""

from celery import Celery
from celery.utils import worker_direct
from probe import outcome, worker

SITE = {"brokers": ["redis"]}
app = Celery("direct_queues")
app.conf.update(task_default_queue="default", worker_direct=True)


@app.task(bind=True)
def where(self, retries=0):
    if self.request.retries < retries:
        raise self.retry(countdown=1)
    return self.request.hostname


def run():
    waiting = where.apply_async(queue=worker_direct("second@probe"))
    with worker("--pool=solo", name="first"), worker("--pool=solo", name="second"):
        yield "sent before the worker's start", outcome(waiting)
        for name in ("first", "second"):
            yield name, outcome(where.apply_async(queue=worker_direct(f"{name}@probe")))
            yield f"{name}, with retries", outcome(where.apply_async((2,), queue=worker_direct(f"{name}@probe")))
        yield "by name", outcome(where.apply_async(queue="first@probe.dq2"))
        yield "by exchange", outcome(where.apply_async((1,), exchange="C.dq2", routing_key="second@probe"))
