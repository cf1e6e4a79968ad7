"""The operations `drain` and `undrain`."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from ...module_utils.host.text import counted, printable
from .options import RefusedError

#: The active tasks that are listed for one host.
MOST_SHOWN = 20
#: Characters of a task's or a worker's name that are shown.
NAME_LENGTH = 100


def plan(options: Mapping[str, Any], *, hosts: Sequence[str], limited: bool) -> dict[str, Any]:
    """Return the `operation` for the audit log, and whether the run `drains`. Without --limit, a run would drain every host."""
    if not limited:
        raise RefusedError(f"No host was specified. Name one of: {', '.join(hosts)}. With ansible-playbook, use --limit.")
    drains = options["state"] == "drained"
    return {"operation": "drain" if drains else "undrain", "drains": drains}


def preview(
    _: Mapping[str, Any], *, host: str, replies: Sequence[Mapping[str, Any]], now: float, workers: Sequence[Any], staying: Sequence[Any]
) -> dict[str, str]:
    """Return the `text` that names a host's active tasks, and the queues that lose their last consumer.

    Args:
        host: the host that is drained.
        replies: the result of `celery inspect active --json` for each of its applications.
        now: seconds since the epoch.
        workers: its `celery_worker_list`.
        staying: the workers of the application's other hosts.
    """
    tasks = [task for reply in replies for task in running_tasks(reply.get("stdout", ""), now)]
    if any(reply.get("rc") != 0 for reply in replies):
        lines = [f"{host} is finishing its active tasks. They cannot be counted because some workers did not reply."]
    else:
        lines = [f"{host} is finishing {counted(len(tasks), 'task')}"]
    lines += [f"  {task}" for task in tasks[:MOST_SHOWN]]
    consumed = {queue for worker in staying for queue in worker["queues"]}
    if alone := dict.fromkeys(queue for worker in workers for queue in worker["queues"] if queue not in consumed):
        lines.append(f"No other host consumes from {', '.join(alone)}. Tasks sent there will stay queued.")
    return {"text": "\n".join(lines)}


def running_tasks(output: str, now: float) -> list[str]:
    """Return a line for each task in the output of `celery inspect active --json`, the oldest first. `now` is a Unix time."""
    try:
        workers = json.loads(output)
    except ValueError:
        return []
    running = []
    for worker, tasks in workers.items():
        for task in tasks:
            seconds = now - float(task["time_start"] or now)
            running.append((seconds, printable(task["name"], NAME_LENGTH), printable(worker, NAME_LENGTH)))
    return [f"{name} for {seconds:.0f} s ({worker})" for seconds, name, worker in sorted(running, reverse=True)]
