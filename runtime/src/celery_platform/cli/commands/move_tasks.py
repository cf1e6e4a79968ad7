"""`celery-platform move-tasks`: moves tasks and dead letters from another broker, or tasks and results from plain Celery."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

import click
from redis import RedisError

from celery_platform._core.urls import parse_nodes
from celery_platform.cli import plain_celery
from celery_platform.cli._answers import answer_option, print_answer
from celery_platform.cli.console import open_deployment, read_password, read_settings
from celery_platform.exceptions import BadSettings
from celery_platform.settings import Settings


@click.command("move-tasks")
@click.option("--from", "url", required=True, help="URL of the source broker, without its password.")
@click.option("--plain", is_flag=True, help="The source belongs to plain Celery. Each of the following options implies this.")
@plain_celery.key_prefix_option
@plain_celery.results_option
@plain_celery.results_prefix_option
@click.option("--ignore-queue", "ignored", multiple=True, help="A queue of another application, which is left alone. Can be repeated.")
@click.option(
    "--follow",
    type=click.FloatRange(min=0),
    default=0,
    help="Seconds to keep moving new tasks, and to store the results of moved tasks in plain Celery's result backend.",
)
@answer_option
def move_tasks(
    url: str,
    plain: bool,
    key_prefix: str,
    results_url: str | None,
    results_key_prefix: str,
    ignored: tuple[str, ...],
    follow: float,
    answer: bool = False,
) -> None:
    """Move tasks and dead letters from another broker to the current broker.

    Stop the source broker's workers first. The source broker's password is read from the first line of standard input, and the password
    for --results from the second. If the command is interrupted, run it again to resume.

    With --plain, the source may be the current broker's own Redis database. Tasks that workers would not accept stay in the source, and
    the command then exits with 1. A result is never copied over an existing result.
    """
    from celery_platform._operations import migration, transfer

    settings = read_settings()
    with open_deployment(moves=True) as (app, store):
        if plain or key_prefix or results_url or results_key_prefix or ignored or follow:
            with plain_celery.open_plain_celery(app, url, key_prefix, results_url, results_key_prefix) as (broker, results):
                plain_celery.print_outcome(migration.move_in(broker, results, app, store, settings, ignored, follow))
            return
        password = read_password("Password of the source broker")
        try:
            moved = transfer.transfer(url, password, app, store, settings)
        except (BadSettings, LookupError) as error:
            raise click.ClickException(str(error)) from error
    if answer:
        print_answer(moved)
        return
    for queue, count in sorted(moved.items()):
        click.echo(f"{queue}: {count}")
    if not moved:
        click.echo("nothing to move")
    if count := _unprefixed_tasks(url, password, settings):
        click.echo(f"The source also holds {count} tasks without a key prefix. If they are this application's, add --plain.", err=True)


def _unprefixed_tasks(url: str, password: str, settings: Settings) -> int:
    """Count plain Celery's tasks in a Redis source. They may belong to another application, so they are only moved on request."""
    from celery_platform._dead_letters.model import Original
    from celery_platform._operations.plain_brokers import PlainRedis, connect_redis

    queues = [queue.name for queue in settings.queues]
    total = 0

    def count(originals: Mapping[object, Original]) -> tuple[()]:
        nonlocal total
        total += sum(original.queue in queues for original in originals.values())
        return ()

    # The application's own user may only read keys with its prefix.
    if settings.key_prefix and parse_nodes(url)[0].user != settings.key_prefix.removesuffix(":"):
        with suppress(BadSettings, RedisError), connect_redis(url, password) as client:
            PlainRedis(client, "").drain(queues, count)
    return total
