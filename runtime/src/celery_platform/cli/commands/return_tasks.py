"""`celery-platform return-tasks`: moves waiting tasks back to plain Celery."""

from __future__ import annotations

from dataclasses import replace

import click

from celery_platform._brokers.options import with_user
from celery_platform.cli import plain_celery
from celery_platform.cli.console import open_deployment, read_password, read_settings
from celery_platform.settings import SecretStr


@click.command("return-tasks")
@click.option("--to", "url", required=True, help="URL of plain Celery's broker, without its password.")
@plain_celery.key_prefix_option
@plain_celery.results_option
@plain_celery.results_prefix_option
@click.option("--user", help="Administrator of the current RabbitMQ vhost. The application's user may not read the delay queues.")
def return_tasks(url: str, key_prefix: str, results_url: str | None, results_key_prefix: str, user: str | None) -> None:
    """Move all waiting tasks from the current broker to plain Celery, to roll back a migration.

    Stop the deployment's workers first. Passwords are read from standard input, one per line: for --to, then for --results and --user
    if they are given. Dead letters and encrypted tasks stay in the current broker. If the command is interrupted, run it again to resume.
    """
    from celery_platform._operations import migration

    settings = read_settings()
    with (
        open_deployment(moves=True) as (app, _),
        plain_celery.open_plain_celery(app, url, key_prefix, results_url, results_key_prefix) as (broker, results),
    ):
        if user:
            password = SecretStr(read_password(f"Password of {user}"))
            settings = replace(settings, broker_url=with_user(settings.broker_url, user), broker_password=password)
        plain_celery.print_outcome(migration.move_back(broker, results, app, settings))
