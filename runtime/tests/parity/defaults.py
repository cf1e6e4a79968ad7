"""An application that sets nothing, and so gets every default that the runtime changes."""

from celery import Celery
from probe import outcome, worker

SITE = {"ci": ["redis"]}
app = Celery("defaults")


@app.task(bind=True)
def queue(self):
    return self.request.delivery_info["routing_key"]


def run():
    with worker("--concurrency=1"):
        yield "default queue", outcome(queue.delay())[1]
