"""What web servers and monitoring add-ons do besides sending: ping, inspect, revoke, and reading or purging a queue."""

from celery import Celery
from probe import TIMEOUT, outcome, worker

SITE = {"as_producer": True, "queues": ["default", "unread"], "settings": {"producer_commands": '["inspect", "revoke"]'}}
app = Celery("web_server")
app.conf.task_default_queue = "default"


@app.task
def remind():
    return "sent"


@app.task
def purge():
    with app.connection_for_write() as connection:
        return connection.default_channel.queue_purge("unread"), connection.default_channel.queue_purge("default")


@app.task
def length():
    with app.connection_for_write() as connection:
        return connection.default_channel.queue_declare("unread", passive=True).message_count


def run():
    with worker("--concurrency=1", "--queues=default"):
        yield "ping", app.control.ping(timeout=TIMEOUT, limit=1)
        inspect = app.control.inspect(timeout=TIMEOUT, limit=1)
        yield "active queues", [queue["name"] for queue in inspect.active_queues()["one@probe"]]
        yield "active tasks", inspect.active()

        cancelled = remind.apply_async(countdown=5)
        cancelled.revoke(wait=True, timeout=1)
        yield "a revoked countdown", outcome(cancelled)

        for _ in range(3):
            remind.apply_async(queue="unread")
        yield "length of a queue", outcome(length.delay())
        later = remind.apply_async(countdown=5)
        yield "a purge with a future countdown", [outcome(purge.delay()), outcome(later)]
