"""A program that queries a release of any version. `application_script` runs its source with the release's Python.

Usage: release_probe.py code | pauses | counts QUEUE... | workers NODE... | requeue | requeue-legacy | move-tasks --from URL

Since 0.4.0, a release describes itself. The fallbacks use the names of released versions, so they must not follow later renames.
No import error is caught: a query that cannot be answered fails.
"""

from __future__ import annotations

import gc
import io
import json
import os
import re
import sys
import threading
import time
from collections.abc import Callable
from contextlib import redirect_stdout, suppress
from importlib import import_module
from typing import Any

#: Version 0.1.0 has no `__version__`, and version 0.2.0 reports "0.1.0".
WITHOUT_PAUSES = (None, "0.1.0")
WITHOUT_DESCRIBE = (*WITHOUT_PAUSES, "0.3.0")
#: Seconds to wait for a connection to the broker, and for the list of running tasks.
CONNECT_TIMEOUT, INSPECT_TIMEOUT = 10, 2
#: The RabbitMQ queue that lists the lanes of held tasks, and the name of a lane, which contains that of its queue.
HELD_INDEX, LANE = "held:index", re.compile(r"held:(.+):[^:]+")


def legacy_code(version: str | None) -> dict[str, object]:
    """Return the answer of `celery-platform describe code` for a version without that command."""
    app = import_module("celery_platform.worker").app
    app.loader.init_worker()
    app.finalize(auto=True)
    codecs = {app.conf.task_compression, *(getattr(task, "compression", None) for task in app.tasks.values())}
    backend = str(app.conf.result_backend or "")
    return {
        "tasks": sorted(app.tasks),
        "codecs": sorted({import_module("kombu.compression")._aliases.get(name, name) for name in codecs if name}),
        "content_types": sorted(import_module("kombu.serialization").prepare_accept_content(app.conf.accept_content)),
        "priorities": [0, 3, 6, 9] if version in WITHOUT_PAUSES else list(range(10)),
        "pauses": version not in WITHOUT_PAUSES,
        "backend": "" if backend.startswith(("redis", "sentinel")) else re.sub("//.*@", "//", backend).partition("?")[0],
    }


def legacy_pauses(version: str | None) -> list[str]:
    """Return the answer of `celery-platform describe pauses` for a version without that command."""
    if version in WITHOUT_PAUSES:
        return []
    app, settings = import_module("celery").Celery(), import_module("celery_platform.settings").load_settings()
    app.conf.update(import_module("celery_platform._bootstrap.configuration").celery_config(settings))
    return sorted(import_module("celery_platform._operations.pausing").current_pauses(app, settings))


def _inspect(connection: Any, name: str) -> Any:
    """Return RabbitMQ's counts for a queue, or None if it does not exist. A user without access to lanes cannot have filled any."""
    try:
        found = connection.default_channel.queue_declare(name, passive=True)
    except connection.channel_errors as error:
        if error.reply_code != 404 and (error.reply_code, name) != (403, HELD_INDEX):
            raise
        return None
    # A quorum queue without a leader is reported as empty, but a fetch from it fails.
    with suppress(import_module("amqp.exceptions").AccessRefused):
        if not (found.message_count or found.consumer_count) and (message := connection.default_channel.basic_get(name)):
            connection.default_channel.basic_reject(message.delivery_tag, requeue=True)
            return found._replace(message_count=message.delivery_info["message_count"] + 1)
    return found


def _lanes(connection: Any) -> dict[str, str]:
    """Return the queue of each lane of held tasks (celery_platform/_brokers/rabbitmq/held.py)."""
    channel = connection.default_channel
    for _ in range(50):
        if not (index := _inspect(connection, HELD_INDEX)):
            return {}
        # Another reader hides the entries that it has fetched.
        if not index.consumer_count:
            entries = list(filter(None, (channel.basic_get(HELD_INDEX) for _ in range(index.message_count))))
            for entry in entries:
                channel.basic_reject(entry.delivery_tag, requeue=True)
            if len(entries) == index.message_count:
                names = (entry.body if isinstance(entry.body, str) else entry.body.decode(errors="replace") for entry in entries)
                return {name: found[1] for name in names if (found := LANE.fullmatch(name))}
        time.sleep(0.1)
    raise TimeoutError(f"another client is consuming from {HELD_INDEX}")


def legacy_counts(queues: tuple[str, ...]) -> dict[str, int]:
    """Return the answer of `celery-platform describe counts` for a version without that command. A rollback may have left lanes."""
    with import_module("celery_platform.worker").app.connection_for_read() as connection:
        connection.ensure_connection(max_retries=2)
        lanes = [name for name, queue in _lanes(connection).items() if queue in queues]
        return {name: found.message_count for name in (*queues, *lanes) if (found := _inspect(connection, name))}


def legacy_requeue() -> int:
    """Do the work of `celery-platform limits --requeue` in a version without lanes, and return the number of tasks."""
    app, count = import_module("celery_platform.worker").app, 0
    with app.connection_for_write(heartbeat=0) as connection:
        connection.ensure_connection(max_retries=2)
        for name, queue in _lanes(connection).items() if connection.transport.driver_type == "amqp" else ():
            channel, found = connection.default_channel, _inspect(connection, name)
            for _ in range(found.message_count if found and queue in app.amqp.queues else 0):
                if not (message := channel.basic_get(name)):
                    break
                message.properties.pop("expiration", None)
                channel.basic_publish_confirm(message, exchange=queue, routing_key=queue, mandatory=True)
                channel.basic_ack(message.delivery_tag)
                count += 1
    return count


def legacy_workers(nodes: tuple[str, ...]) -> dict[str, object]:
    """Return the answer of `celery-platform describe workers` for a version without that command."""
    app = import_module("celery_platform.worker").app
    concurrency = int(app.conf.worker_concurrency or 2)
    # These versions do not expose the settings into which they have merged the application's own time limit.
    settings = import_module("celery_platform.settings").Settings
    gc.unfreeze()
    limit = max((found.time_limit for found in gc.get_objects() if type(found) is settings), default=0)
    facts = {"concurrency": concurrency, "pool": str(app.conf.worker_pool), "time_limit": limit, "broker_error": "it does not respond"}
    connection = app.connection_for_read()

    def connect() -> None:
        try:
            connection.ensure_connection(max_retries=max(len(connection.alt), 1), interval_start=0, interval_step=0)
            facts["broker_error"] = ""
        except Exception as error:
            facts["broker_error"] = re.sub(r"//\S*@", "//", str(error)) or type(error).__name__

    def inspect() -> None:
        # The names only make a message more helpful.
        with suppress(Exception):
            replies = app.control.inspect(destination=list(nodes)).active() if nodes and not facts["broker_error"] else {}
            facts["tasks"] = {node: [f"{task['name']}[{task['id']}]" for task in tasks] for node, tasks in replies.items()}

    # A frozen or blocking broker accepts the connection, and then never replies.
    for step, seconds in (connect, CONNECT_TIMEOUT * max(len(connection.alt), 1)), (inspect, INSPECT_TIMEOUT):
        thread = threading.Thread(target=step, daemon=True)
        thread.start()
        thread.join(seconds)
    return dict(facts)


def legacy_output(*command: str) -> str:
    """Return the text that a command prints in a version without the option `--answer`. Exits if the command fails."""
    with redirect_stdout(io.StringIO()) as output:
        try:
            import_module("celery_platform.cli").main(command)
        except SystemExit as end:
            if end.code:
                raise
    return output.getvalue()


def main(subject: str, *names: str) -> None:
    """Print the answer to a query."""
    version = getattr(import_module("celery_platform"), "__version__", None)
    if version not in WITHOUT_DESCRIBE and subject != "requeue":
        command = [subject, *names, "--answer"] if subject in ("move-tasks", "requeue-legacy") else ["describe", subject, "--", *names]
        sys.exit(import_module("celery_platform.cli").main(command))
    fallbacks: dict[str, Callable[[], object]] = {
        "code": lambda: legacy_code(version),
        "pauses": lambda: legacy_pauses(version),
        "counts": lambda: legacy_counts(names),
        "workers": lambda: legacy_workers(names),
        # The workers of later versions read the lanes themselves.
        "requeue": lambda: legacy_requeue() if version in WITHOUT_DESCRIBE else 0,
        # The command is new in 0.3.0. Without it, Redis redelivers the tasks after the visibility timeout.
        "requeue-legacy": lambda: 0 if version in WITHOUT_PAUSES else int(re.findall(r"(?m)^(\d+) ", legacy_output(subject))[-1]),
        "move-tasks": lambda: {queue: int(count) for queue, count in re.findall(r"(?m)^(.+): (\d+)$", legacy_output(subject, *names))},
    }
    answer = fallbacks[subject]()
    sys.stdout.write("\n" + json.dumps({"celery-platform": answer}) + "\n")
    if subject == "workers":
        # Closing the connections could block too.
        sys.stdout.flush()
        os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
