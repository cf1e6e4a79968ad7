"""`celery-platform queues`: shows the length, the consumers and the pause of each queue."""

from __future__ import annotations

import json
from dataclasses import asdict

import click

from celery_platform._brokers.rabbitmq.delays import DelayStatus
from celery_platform._operations.queue_status import QueueStatus, read_delays, read_status
from celery_platform.cli.console import format_cell, open_deployment, print_table, read_settings


def _remark(queue: QueueStatus) -> str:
    if queue.paused:
        return f"{queue.paused}{' (its consumers ignore the pause)' if queue.consumers else ''}"
    return "no consumer" if queue.stalled else ""


def _describe_delays(delays: DelayStatus) -> str:
    count = f"{'An unknown number of' if delays.tasks is None else delays.tasks} delayed tasks"
    if delays.stalled is None:
        return f"{count}; their delivery could not be checked"
    return f"{count}; delivery has stalled in {', '.join(delays.stalled)}" if delays.stalled else count


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.option("--without-application", is_flag=True, hidden=True)
def queues(as_json: bool, without_application: bool = False) -> None:
    """Show the number of waiting tasks and consumers for each queue, and which queues are paused.

    On RabbitMQ, also counts the delayed tasks, and checks their delivery with a probe.

    Exits with status 1 if tasks are waiting in a queue that has no consumer and is not paused, if the consumers cannot be counted, or
    if delayed delivery has stalled.
    """
    from celery_platform._operations.health import read_health

    settings = read_settings()
    with open_deployment(imports=not without_application) as (app, _):
        found, dead = read_status(app, settings)
        delays = read_delays(app) if settings.uses_rabbitmq and not without_application else None
        health = read_health(app, settings) if as_json else {}
    if as_json:
        described = [asdict(queue) | {"paused": queue.paused and queue.paused.as_json()} for queue in found]
        document = {"queues": described, "dead_letters": dead, "health": health}
        click.echo(json.dumps(document | ({"delays": asdict(delays)} if delays else {}), indent=2))
    else:
        rows = [(queue.name, *map(format_cell, (queue.waiting, queue.scheduled, queue.consumers)), _remark(queue)) for queue in found]
        print_table(("Queue", "Waiting", "Scheduled", "Consumers", ""), rows)
        if delays:
            click.echo(_describe_delays(delays))
        click.echo(f"{dead} dead letters")
    if any(queue.stalled or queue.consumers is None for queue in found) or (delays and delays.stalled):
        raise click.exceptions.Exit(1)
