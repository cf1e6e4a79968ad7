"""`celery-platform workers`: shows the tasks that each worker is running."""

from __future__ import annotations

import json
import time
from datetime import timedelta
from typing import Any

import click

from celery_platform._brokers.pauses.model import STATS_KEY
from celery_platform._core.messages import MAX_NAME_LENGTH, is_number
from celery_platform.cli.console import open_deployment, print_table

#: Seconds to wait for the workers' replies.
REPLY_TIMEOUT = 2


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def workers(as_json: bool) -> None:
    """Show the tasks that each worker is running, and for how long.

    Only the workers that reply within two seconds are listed. A worker with the solo pool does not reply while it runs a task.
    """
    with open_deployment() as (app, _):
        queues = app.control.inspect(timeout=REPLY_TIMEOUT).active_queues() or {}
        # With a destination, a request ends as soon as all have replied.
        inspect = app.control.inspect(destination=sorted(queues), timeout=REPLY_TIMEOUT)
        stats, active = (inspect.stats() or {}, inspect.active() or {}) if queues else ({}, {})
    found = [_describe(name, queues[name], stats.get(name), active.get(name)) for name in sorted(queues)]
    if as_json:
        click.echo(json.dumps({"workers": found}, indent=2))
        return
    rows = []
    for worker in found:
        tasks = [(task["task"], task["id"], str(timedelta(seconds=task["seconds"]))) for task in worker["running"] or ()]
        state = "(no reply)" if worker["running"] is None else "(idle)"
        queue_names = ", ".join(f"{name} (paused)" if name in worker["paused"] else name for name in worker["queues"])
        rows += [(worker["name"], queue_names, *task) for task in tasks or [(state, "-", "-")]]
    print_table(("Worker", "Queues", "Task", "Id", "Running for"), rows)
    click.echo(f"{len(found)} workers replied")


def _describe(name: str, queues: Any, stats: Any, active: Any) -> dict[str, Any]:
    """Return a worker's fields from its replies, any of which may be missing or an error."""
    match stats:
        case {"autoscaler": {"max": int(concurrency)}} | {"pool": {"max-concurrency": int(concurrency)}}:
            size: int | None = concurrency
        case _:
            size = None
    pauses = stats[STATS_KEY] if isinstance(stats, dict) and isinstance(stats.get(STATS_KEY), list) else []
    tasks = sorted(map(_task, _mappings(active)), key=lambda task: -task["seconds"])
    return {
        "name": _name(name),
        "queues": sorted(_name(queue.get("name")) for queue in _mappings(queues)),
        "paused": sorted(_name(pause[0]) for pause in pauses if isinstance(pause, list) and pause),
        "concurrency": size,
        "running": tasks if isinstance(active, list) else None,
    }


def _task(request: dict[str, Any]) -> dict[str, Any]:
    seconds = time.time() - request["time_start"] if is_number(request.get("time_start")) else 0
    return {"id": _name(request.get("id")), "task": _name(request.get("name")), "seconds": max(0, int(seconds))}


def _mappings(reply: Any) -> list[dict[str, Any]]:
    return [item for item in reply if isinstance(item, dict)] if isinstance(reply, list) else []


def _name(value: object) -> str:
    return str(value)[:MAX_NAME_LENGTH]
