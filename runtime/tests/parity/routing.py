"""Exchanges, bindings and routes as Celery's routing guide sets them up. Plain Celery drops these messages on Redis."""

import re

from celery import Celery
from kombu import Exchange, Queue
from probe import outcome, worker

SITE = {"brokers": ["rabbitmq"], "queues": ["default", "feeds", "videos", "images"]}
app = Celery("routing")
media = Exchange("media", type="direct")
app.conf.update(
    task_default_queue="default",
    task_default_exchange="tasks",
    task_default_exchange_type="topic",
    task_default_routing_key="task.default",
    task_queues=(
        Queue("default", routing_key="task.#"),
        Queue("feeds", routing_key="feed.#"),
        Queue("videos", media, routing_key="media.video"),
        Queue("images", media, routing_key="media.image"),
    ),
)


def by_function(name, args, kwargs, options, task=None, **_):
    return {"exchange": "media", "routing_key": "media.image", "priority": 3} if name == "by_function" else None


app.conf.task_routes = (
    by_function,
    [
        ("by_key", {"routing_key": "feed.import"}),
        (re.compile("by_pattern.*"), {"queue": "videos", "headers": {"tenant": "north"}}),
    ],
)


def where(self, retries=0):
    if self.request.retries < retries:
        raise self.retry(countdown=1)
    return [self.request.hostname, self.request.get("tenant")]


tasks = {name: app.task(name=name, bind=True)(where) for name in ("plain", "by_key", "by_function", "by_pattern")}
tasks["by_option"] = app.task(name="by_option", bind=True, routing_key="feed.refresh")(where)


@app.task(bind=True)
def key(self):
    return self.request.delivery_info["routing_key"]


def run():
    plain = tasks["plain"]
    with (
        worker("--pool=solo", "--queues=default,images", name="first"),
        worker("--pool=solo", "--queues=feeds,videos", name="second"),
    ):
        # On plain Celery, a message is dropped until a worker has declared the binding.
        results = {name: task.delay() for name, task in tasks.items()}
        results |= {
            "queue of a call": plain.apply_async(queue="feeds"),
            "queue object": plain.apply_async(queue=Queue("videos", media, routing_key="media.video")),
            "routing key of a call": plain.apply_async(routing_key="feed.one.two"),
            "exchange of a call": plain.apply_async(exchange="media", routing_key="media.video"),
            "countdown by exchange": plain.apply_async(exchange="media", routing_key="media.video", countdown=1),
            "call overrides route": tasks["by_pattern"].apply_async(queue="images"),
            "retry by key": tasks["by_key"].delay(2),
            "retry by call": plain.apply_async((2,), queue="videos"),
            "send_task": app.send_task("by_key"),
        }
        for name, result in results.items():
            yield name, outcome(result)
        yield "routing key in the request", outcome(key.apply_async(routing_key="feed.import"))[1]
