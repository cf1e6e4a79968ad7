"""The client of the operation sequences. Runs on the lab host through `celery-exec`.

Reads `[function name, arguments]` as JSON from standard input, and prints the function's result as JSON.
"""

from __future__ import annotations

from celery_platform.worker import app

# isort: split
import json
import sys
import time

import shop

from celery_platform._control.scheduled_tasks import ScheduledTasks
from celery_platform._dead_letters.model import Original
from celery_platform._dead_letters.selection import store_for
from celery_platform.cli.console import read_arguments
from celery_platform.settings import load_settings

MONTH = 30 * 86400


def send(number):
    """Send one task of each kind. Each has its id as its argument."""
    for kind, task, options in (("now", "echo", {}), ("later", "echo", {"countdown": MONTH}), ("failing", "fragile", {})):
        app.send_task(task, [f"{kind}-{number}"], task_id=f"{kind}-{number}", queue="batch" if kind != "now" else "default", **options)


def results(ids, seconds):
    """Return the state and the result of each task, after waiting until all have finished."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline and not all(app.AsyncResult(task).ready() for task in ids):
        time.sleep(0.1)
    return {task: [result.state, result.result if result.successful() else None] for task in ids if (result := app.AsyncResult(task))}


def _arguments(originals):
    return {original.id: read_arguments(original, app)[0] for original in originals}


def dead_letters(ids, seconds):
    """Return the decoded arguments of each dead letter, after waiting for these ids."""
    deadline = time.monotonic() + seconds
    while True:
        found = _arguments(letter.original for letter in store_for(app, load_settings()).list())
        if set(ids) <= found.keys() or time.monotonic() > deadline:
            return found
        time.sleep(0.1)


def inspect(finished, failed, next_number):
    """Return the release, the commands that have run, and all data in Redis. Then send the next tasks."""
    found = {"release": shop.LABEL, "commands": (shop.STATE / "commands").read_text().splitlines()}
    found |= {"results": results(finished, 60), "dead_letters": dead_letters(failed, 60)}
    with app.pool.acquire(block=True) as connection, connection.default_channel.conn_or_acquire() as client:
        channel, queues = connection.default_channel, list(app.amqp.queues)
        found["scheduled"] = _arguments(task.original for task in ScheduledTasks(channel, client, queues))
        # kombu does not prefix the key of LRANGE.
        payloads = [(queue, payload) for queue in queues for payload in client.lrange(channel.global_keyprefix + queue, 0, -1)]
        found["queued"] = _arguments(Original.of(channel.Message(json.loads(text), channel=channel), queue) for queue, text in payloads)
    send(next_number)
    return found


if __name__ == "__main__":
    name, arguments = json.load(sys.stdin)
    print(json.dumps(globals()[name](*arguments)))
