"""`celery-platform repair-delays`: releases the retries that RabbitMQ 3 has blocked in its delay queues."""

from __future__ import annotations

import sys
from functools import partial

import click

from celery_platform._brokers import options
from celery_platform._legacy.delay_cycles import RETRY_INTERVAL, finish, start
from celery_platform._operations import transfer
from celery_platform.cli.console import open_deployment, read_settings
from celery_platform.settings import SecretStr


def _as_user(url: str, user: str, password: str) -> str:
    return options.with_password(options.with_user(url, user), SecretStr(password))


@click.command("repair-delays")
@click.option("--user", help="Vhost administrator, whose password is read from standard input. Defaults to the application's user.")
@click.option(
    "--timeout",
    type=click.FloatRange(min=0, min_open=True),
    default=60,
    show_default=True,
    help="Seconds that `finish` waits for a blocked delay queue.",
)
@click.option(
    "--retry-interval",
    type=click.IntRange(min=1),
    default=RETRY_INTERVAL,
    show_default=True,
    help="Seconds between RabbitMQ's retries of held messages. Set it only if you changed dead_letter_worker_publisher_confirm_timeout.",
)
@click.argument("step", type=click.Choice(["start", "finish"]))
def repair_delays(user: str | None, timeout: float, retry_interval: int, step: str) -> None:
    """Release retries that RabbitMQ 3 has blocked as dead-letter cycles, and the countdown tasks queued behind them.

    Run `start`, wait three minutes, restart each RabbitMQ node, then run `finish`, which waits for any remainder of that time. If
    `finish` reports a blocked queue, restart the nodes and run it again.
    """
    settings = read_settings()
    if not settings.uses_rabbitmq:
        raise click.ClickException("This command requires a RabbitMQ broker.")
    url = _as_user(settings.broker_url, user, sys.stdin.readline().rstrip("\n")) if user else None
    with open_deployment(moves=True) as (app, store), app.connection_for_write(url, transport_options={"declare": True}) as connection:
        connection.ensure_connection(max_retries=3)
        channel = connection.default_channel
        republish = partial(transfer.deliver_delayed, store=store)
        repaired = start(channel, republish) if step == "start" else finish(channel, republish, timeout, retry_interval)
    click.echo(f"{repaired} tasks repaired")
    if step == "start":
        click.echo(
            f"Wait {retry_interval} s, and restart each RabbitMQ node, one at a time. Then run: celery-platform repair-delays finish"
        )
