"""Fills a Redis queue with many tasks in seconds. Run it in an application's environment: `python -c SOURCE QUEUE PLAN`.

PLAN is a JSON list of [task name, arguments, task ID prefix, count], whose entries are sent in that order. Each ID ends in a serial
number of 12 digits. Publishing one task at a time would take minutes, so only the first message of an entry is built by Celery. The
others are copies with their own ID and encrypted body.
"""

from __future__ import annotations

import json
import sys
from base64 import b64encode
from types import SimpleNamespace
from typing import Any

#: The lowest priority on Redis, so that workers take other tasks first.
PRIORITY = 9
BATCH = 500
PLACEHOLDER = "ffffffff-ffff-4fff-8fff-ffffffffffff"


def task_id(prefix: str, number: int) -> str:
    """Return the ID of an entry's task."""
    return f"{prefix}{number:012d}"


def capture(app: Any, channel: Any, queue: str, name: str, arguments: list[Any]) -> tuple[str, dict[str, Any]]:
    """Return the Redis key and the message that the transport would write for a task."""
    commands, put = [], channel._put
    batch = SimpleNamespace(add=lambda *command: commands.append(command))
    channel._put = lambda queue, message, **_: put(queue, message, _publish_batch=batch)
    try:
        options = {"task_id": PLACEHOLDER, "queue": queue, "priority": PRIORITY, "ignore_result": True}
        app.send_task(name, arguments, producer=app.amqp.Producer(channel), **options)
    finally:
        del channel._put
    _, key, text = commands[0]
    return key, json.loads(text)


def main(queue: str, plan: str) -> None:
    """Send the tasks."""
    from kombu import serialization

    from celery_platform._serialization.encryption import NAME, TASK, bound_to
    from celery_platform.worker import app

    with app.connection_for_write() as connection, connection.default_channel.conn_or_acquire() as client:
        channel = connection.default_channel
        for name, arguments, prefix, count in json.loads(plan):
            key, message = capture(app, channel, queue, name, arguments)
            message["properties"]["delivery_tag"] = PLACEHOLDER
            template = json.dumps(message | {"body": "<body>"})
            for start in range(0, count, BATCH):
                texts = []
                for number in range(start, min(start + BATCH, count)):
                    with bound_to(TASK, name, id := task_id(prefix, number)):
                        *_, body = serialization.dumps([arguments, {}, {}], NAME)
                    texts.append(template.replace(PLACEHOLDER, id).replace("<body>", b64encode(body).decode()))
                client.lpush(key, *texts)
                # A replica that falls far behind is disconnected.
                if channel.confirm_replicas:
                    client.wait(channel.confirm_replicas, 5000)


if __name__ == "__main__":
    main(*sys.argv[1:])
