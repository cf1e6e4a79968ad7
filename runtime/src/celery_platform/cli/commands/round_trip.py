"""`celery-platform round-trip`: sends a test task to each queue or worker, and measures the time until its reply."""

from __future__ import annotations

import os

import click
from celery import Celery
from celery.exceptions import BackendError
from kombu.exceptions import KombuError

from celery_platform._brokers.pauses.model import Pause
from celery_platform._brokers.rabbitmq.alarms import no_wait
from celery_platform._core.masking import masker
from celery_platform._operations.pausing import known_pauses
from celery_platform.cli.console import printable, read_settings
from celery_platform.exceptions import PlatformError
from celery_platform.settings import Settings


class Unavailable(click.ClickException, PlatformError):
    """The broker or the result backend is unreachable, so the state of the workers is unknown."""

    exit_code = os.EX_UNAVAILABLE


@click.command("round-trip")
@click.option(
    "--timeout", type=click.FloatRange(min=0, min_open=True), default=30, show_default=True, help="Seconds to wait for all replies."
)
@click.option("--worker", "workers", multiple=True, help="Test this worker (name@host) instead of each queue. Can be repeated.")
def round_trip(timeout: float, workers: tuple[str, ...]) -> None:
    """Send a test task to each queue and print the round-trip time.

    Paused queues are skipped. A worker whose queues are all paused passes if it replies to remote control.
    """
    settings = read_settings()
    from redis import RedisError

    from celery_platform._results.retries import has_lost_database
    from celery_platform.worker import app

    targets = list(workers) or [queue.name for queue in settings.queues]
    try:
        pauses = known_pauses(app, settings)
        missing = _ping(app, settings, targets, bool(workers), timeout, pauses)
        # A queue may have been paused in the meantime.
        if missing and (latest := known_pauses(app, settings)).keys() - pauses.keys():
            missing = _ping(app, settings, missing, bool(workers), timeout, latest)
    except Unavailable:
        raise
    except Exception as error:
        cause = printable(masker(settings)(str(error)))
        if isinstance(error, KombuError | RedisError | BackendError | OSError) or has_lost_database(app._backend, error):
            raise Unavailable(f"The broker or the result backend cannot be reached: {cause}") from error
        raise click.ClickException(f"Cannot send the test task or read its result: {type(error).__name__}: {cause}") from error
    if missing:
        raise click.ClickException(f"No reply from {', '.join(missing)}")


@no_wait()
def _ping(app: Celery, settings: Settings, targets: list[str], are_workers: bool, timeout: float, pauses: dict[str, Pause]) -> list[str]:
    """Ping queues or workers and print the outcomes. Return the targets that failed."""
    from celery_platform._brokers.redis import subscriptions
    from celery_platform._control import ping

    unpaused = [queue.name for queue in settings.queues if queue.name not in pauses]
    lacks_control = are_workers and settings.uses_redis_broker and subscriptions.are_refused(app)
    if are_workers:
        answers = ping.ping_workers(app, targets, timeout, pauses, fallback=unpaused if lacks_control else ())
    else:
        for name in filter(pauses.__contains__, targets):
            click.echo(f"{name}: skipped; {pauses[name]}")
        answers = ping.ping_queues(app, [name for name in targets if name not in pauses], timeout)
    missing = []
    for answer in answers:
        if answer.seconds is not None:
            outcome = f"{answer.seconds * 1000:.0f} ms"
        elif isinstance(answer, ping.SkippedPing):
            outcome = "skipped; all its queues are paused"
        elif are_workers and app.conf.result_backend:
            outcome = answer.error or "busy with application tasks"
        else:
            outcome = answer.error or "sent; the reply cannot be checked without a result backend"
        if answer.error:
            missing.append(answer.queue)
        click.echo(f"{answer.queue}: {printable(masker(settings)(outcome))}")
    if missing and lacks_control:
        raise Unavailable(f"Cannot test {', '.join(missing)}: Redis is full, and refuses remote control for new workers.")
    return missing
