"""The options, connections and output that `move-tasks --plain` and `return-tasks` share."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

import click
from celery import Celery

from celery_platform._core.text import printable
from celery_platform.cli.console import read_password, read_settings
from celery_platform.exceptions import BadSettings

if TYPE_CHECKING:
    from celery_platform._operations.migration import Outcome
    from celery_platform._operations.plain_brokers import PlainBroker
    from celery_platform._operations.plain_results import Results

key_prefix_option = click.option("--key-prefix", default="", help="Plain Celery's `global_keyprefix` on a Redis broker.")
results_option = click.option("--results", "results_url", help="URL of plain Celery's Redis result backend, without its password.")
results_prefix_option = click.option("--results-key-prefix", default="", help="Text before `celery-task-meta-` in that backend's keys.")


@contextmanager
def open_plain_celery(
    app: Celery, url: str, key_prefix: str, results_url: str | None, results_key_prefix: str
) -> Iterator[tuple[PlainBroker, Results | None]]:
    """Read the passwords, and connect to plain Celery's broker and result backend.

    Raises:
        click.ClickException: if a URL is invalid or belongs to the deployment, if a server is unreachable, or if the block refuses to run.
    """
    from celery_platform._operations.migration import check_distinct
    from celery_platform._operations.plain_brokers import connect_redis, open_broker
    from celery_platform._operations.plain_results import Results

    password = read_password("Password of plain Celery's broker")
    try:
        results = None
        if results_url:
            results = Results(connect_redis(results_url, read_password("Password of its result backend")), results_key_prefix, app)
        with open_broker(url, password, key_prefix) as broker:
            check_distinct(broker, url, read_settings())
            yield broker, results
    except (BadSettings, LookupError) as error:
        raise click.ClickException(printable(str(error))) from error


def print_outcome(outcome: Outcome) -> None:
    """Print the counts of a move.

    Raises:
        click.ClickException: if tasks remain in the source.
    """
    results = {"results copied": outcome.imported_results, "results returned": outcome.exported_results}
    lines = [f"{name}: {count}" for name, count in (*sorted(outcome.tasks.items()), *results.items()) if count]
    if lines or not outcome.remaining:
        click.echo(printable("\n".join(lines)) or "nothing to move")
    if outcome.remaining:
        reasons = [f"- {count} in {queue[:250]!r}, because {reason}" for (queue, reason), count in outcome.remaining.most_common(20)]
        raise click.ClickException(printable("\n".join(["These tasks were not moved:", *reasons])))
