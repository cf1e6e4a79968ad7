"""One workload for WSGI and ASGI servers. The path of a request is `/<kind>/<number>`, and its response is a list of IDs and a result."""

import asyncio
import gc
import json
import os
from itertools import count, takewhile
from pathlib import Path

from celery import Celery, group

app = Celery("shop")
app.conf.broker_pool_limit = 2


@app.task(bind=True)
def echo(self, number):
    with open("ran", "a") as file:
        file.write(f"{self.request.id}\n")
    return number


@app.task
def fan_out(number):
    return [member.id for member in send("group", number).results]


def bulk(number):
    """Return tasks for an unconsumed queue, until the test removes a file."""
    Path(f"sending{number}").touch()
    return (echo.s(0).set(queue="idle", ignore_result=True) for _ in takewhile(lambda _: os.path.exists("busy"), count()))


def send(kind, number):
    if kind == "loop":
        for task in bulk(number):
            task.delay()
    if kind == "large-group":
        group(bulk(number)).delay()
    return {"group": group(echo.s(number), echo.s(-number)), "fan-out": fan_out.s(number)}.get(kind, echo.s(number)).delay()


def wait(result):
    return json.dumps([[member.id for member in getattr(result, "results", [result])], result.get(120)]).encode()


def wsgi(request, respond):
    _, kind, number = request["PATH_INFO"].split("/")
    body = wait(send(kind, int(number)))
    respond("200 OK", [("Content-Length", str(len(body)))])
    return [body]


async def asgi(scope, _, respond):
    _, kind, number = scope["path"].split("/")
    body = await asyncio.to_thread(wait, await asyncio.to_thread(send, kind, int(number)))
    await respond({"type": "http.response.start", "status": 200})
    await respond({"type": "http.response.body", "body": body})


# In a large application, full collections are too rare to close connections.
gc.set_threshold(700, 10, 10**6)
if "SHOP_IS_WEB_SERVER" in os.environ:
    # A server that preloads the application forks with these connections.
    wait(send("one", 0))
