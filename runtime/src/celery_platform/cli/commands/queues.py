"""`celery-platform queues`: shows the length, the consumers and the pause of each queue."""

from __future__ import annotations

import json
from dataclasses import asdict

import click

from celery_platform._operations.queue_status import QueueStatus, read_status
from celery_platform.cli.console import format_cell, open_deployment, print_table, read_settings


def _remark(queue: QueueStatus) -> str:
    if queue.paused:
        return f"{queue.paused}{' (its consumers ignore the pause)' if queue.consumers else ''}"
    return "no consumer" if queue.stalled else ""


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def queues(as_json: bool) -> None:
    """Show the number of waiting tasks and consumers for each queue, and which queues are paused.

    Exits with status 1 if tasks are waiting in a queue that has no consumer and is not paused.
    """
    settings = read_settings()
    with open_deployment() as (app, _):
        found, dead = read_status(app, settings)
    if as_json:
        described = [asdict(queue) | {"paused": queue.paused and queue.paused.as_json()} for queue in found]
        click.echo(json.dumps({"queues": described, "dead_letters": dead}, indent=2))
    else:
        rows = [(queue.name, *map(format_cell, (queue.waiting, queue.scheduled, queue.consumers)), _remark(queue)) for queue in found]
        print_table(("Queue", "Waiting", "Scheduled", "Consumers", ""), rows)
        click.echo(f"{dead} dead letters")
    if any(queue.stalled for queue in found):
        raise click.exceptions.Exit(1)
