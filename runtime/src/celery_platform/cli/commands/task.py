"""`celery-platform task`: reports where a task is."""

from __future__ import annotations

import json

import click

from celery_platform._brokers.redis.walking import WalkInterrupted
from celery_platform._core.text import printable
from celery_platform._operations.rabbitmq_listing import given_listing
from celery_platform._operations.task_lookup import UNDETERMINED, look_up
from celery_platform.cli.console import format_cell, open_deployment, read_settings


@click.command()
@click.argument("id")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def task(id: str, as_json: bool) -> None:
    """Report where a task is: queued, scheduled, held, set-aside, reserved, running, revoked, finished, dead or unknown.

    On Redis, the waiting tasks are read in short pages, so the command takes longer with a large backlog, but does not block Redis.
    Only `celery-stack task` can search RabbitMQ's queues. This command reports both a task in them and an unknown ID as undetermined.

    In an outage, the field `incomplete` names what could not be read. The command then exits with 1 unless it has found the task.
    """
    with open_deployment() as (app, letters):
        try:
            fields = look_up(app, read_settings(), letters, id, given_listing())
        except WalkInterrupted as error:
            raise click.ClickException(str(error)) from error
    if as_json:
        click.echo(json.dumps(fields, indent=2))
    else:
        for name, value in fields.items():
            click.echo(f"{name.replace('_', ' ') + ':':<18}{printable(format_cell(value))}")
    if fields["state"] == UNDETERMINED and "incomplete" in fields:
        raise click.ClickException(printable(fields["incomplete"]))
