"""`celery-platform round-trip`: sends a test task to each queue or worker, and measures the time until its reply."""

from __future__ import annotations

import os

import click
from celery.exceptions import BackendError
from kombu.exceptions import KombuError

from celery_platform._core.masking import masker
from celery_platform.cli.console import printable, read_settings
from celery_platform.exceptions import PlatformError


class Unavailable(click.ClickException, PlatformError):
    """The broker or the result backend is unreachable, so the state of the workers is unknown."""

    exit_code = os.EX_UNAVAILABLE


@click.command("round-trip")
@click.option(
    "--timeout", type=click.FloatRange(min=0, min_open=True), default=30, show_default=True, help="Seconds to wait for all replies."
)
@click.option("--worker", "workers", multiple=True, help="Test this worker (name@host) instead of each queue. Can be repeated.")
def round_trip(timeout: float, workers: tuple[str, ...]) -> None:
    """Send a test task to each queue and print the round-trip time."""
    from celery_platform._control import ping

    settings = read_settings()
    from redis import RedisError

    from celery_platform.worker import app

    names = [queue.name for queue in settings.queues]
    missing = []
    try:
        for answer in ping.ping_workers(app, list(workers), timeout) if workers else ping.ping_queues(app, names, timeout):
            if answer.seconds is not None:
                outcome = f"{answer.seconds * 1000:.0f} ms"
            elif workers and app.conf.result_backend:
                outcome = answer.error or "busy with application tasks"
            else:
                outcome = answer.error or "sent; the reply cannot be checked without a result backend"
            if answer.error:
                missing.append(answer.queue)
            click.echo(f"{answer.queue}: {printable(masker(settings)(outcome))}")
    except (KombuError, RedisError, BackendError, OSError) as error:
        raise Unavailable(f"The broker or the result backend cannot be reached: {masker(settings)(str(error))}") from error
    if missing:
        raise click.ClickException(f"No reply from {', '.join(missing)}")
