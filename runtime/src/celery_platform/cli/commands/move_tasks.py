"""`celery-platform move-tasks`: moves tasks and dead letters from another broker."""

from __future__ import annotations

import sys

import click

from celery_platform.cli.console import open_deployment, read_settings
from celery_platform.exceptions import BadSettings


@click.command("move-tasks")
@click.option("--from", "url", required=True, help="URL of the source broker, without its password.")
def move_tasks(url: str) -> None:
    """Move tasks and dead letters from another broker to the current broker.

    Stop the source broker's workers first. The source broker's password is read from standard input. If the command is interrupted,
    run it again to resume.
    """
    from celery_platform._operations import transfer

    with open_deployment() as (app, store):
        try:
            moved = transfer.transfer(url, sys.stdin.readline().rstrip("\n"), app, store, read_settings())
        except (BadSettings, LookupError) as error:
            raise click.ClickException(str(error)) from error
    for queue, count in sorted(moved.items()):
        click.echo(f"{queue}: {count}")
    if not moved:
        click.echo("nothing to move")
