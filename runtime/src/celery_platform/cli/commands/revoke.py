"""`celery-platform revoke`: keeps a task from running."""

from __future__ import annotations

import json
from collections import Counter

import click

from celery_platform._brokers.redis.message import UNKNOWN_NAME
from celery_platform._brokers.redis.walking import WalkInterrupted
from celery_platform._core.text import printable
from celery_platform._operations import revocation
from celery_platform._operations.rabbitmq_listing import given_listing
from celery_platform._operations.task_lookup import look_up
from celery_platform.cli.console import open_deployment, read_settings, report_tasks


@click.command()
@click.argument("id")
@click.option("--terminate", is_flag=True, help="Also interrupt the task if it is running.")
@click.option("--dry-run", is_flag=True, help="Find the task, and change nothing.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def revoke(id: str, terminate: bool, dry_run: bool, as_json: bool) -> None:
    """Cancel a scheduled task, or revoke a waiting or running task.

    On Redis, a scheduled task is deleted at once, unless it belongs to a chord. Other tasks stay in their queue until a worker discards
    them. The command refuses a task that has ended, and on Redis an unknown ID.
    """
    settings = read_settings()
    with open_deployment() as (app, letters):
        try:
            task = look_up(app, settings, letters, id, given_listing(), is_thorough=True)
            revocation.validate(task, terminate, settings)
            doubt = revocation.doubt(task)
            if dry_run:
                outcome = f"{doubt} The revoke would be stored." if doubt else "The task would be revoked."
            else:
                outcome = revocation.revoke(app, task, terminate, settings)
        except (revocation.NotRevoked, WalkInterrupted) as error:
            raise click.ClickException(printable(str(error))) from error
    if not (dry_run or doubt):
        report_tasks(Counter([task.get("task") or UNKNOWN_NAME]))
    fields = {"id": id, "task": task.get("task"), "was": task["state"], "outcome": outcome, "changed": True, "dry_run": dry_run}
    click.echo(json.dumps(fields, indent=2) if as_json else outcome)
