"""The command `celery-platform`: what is configured, and what has failed for good.

It ends with 0 if all is done, 1 if something is not, 2 if it is called wrongly, 69 (EX_UNAVAILABLE) if
`round-trip` finds no broker, and 78 (EX_CONFIG) on bad settings.
"""

from __future__ import annotations

import json
import logging
import os
import sys
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import click
from celery.exceptions import BackendError
from kombu.exceptions import KombuError

from celery_platform import application, broker_checks, compatibility, configuration, deprecated, queue_status
from celery_platform.broker_state import ANSWER_TIMEOUT
from celery_platform.console import open_site, print_table, printable, read_settings, shown
from celery_platform.dead_letter_commands import dead_letters
from celery_platform.dead_letters import UNKNOWN_TASK, UNREADABLE_LETTER
from celery_platform.delay_repair import command as repair_delays
from celery_platform.legacy import requeue_legacy
from celery_platform.masking import masker, without_secrets
from celery_platform.queue_status import queues
from celery_platform.scheduled import scheduled
from celery_platform.settings import FIELDS, MASK, PREFIX, BadSettings, Settings, as_written, is_secret
from celery_platform.stream import command as stream

deprecated.forward(__name__)


@click.group()
def main() -> None:
    """Inspect and manage the Celery services of a deployment."""


# --- config ---


@main.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def config(as_json: bool) -> None:
    """Print the effective configuration, without secrets, and where each value comes from."""
    settings = read_settings()
    with application.explained():
        app = application.find(settings.application)
        in_force = configuration.with_own(app, settings)
        choices = configuration.apply(app, settings)
    hide = partial(without_secrets, mask=masker(settings))
    ours = [(PREFIX + name.upper(), hide(_own(settings, name)), _source(name)) for name in FIELDS]
    rows = [{"name": name, "value": value, "source": source} for name, value, source in ours]
    for choice in configuration.in_force(choices, in_force):
        row = {"name": choice.name, "value": hide(choice.value), "source": choice.source}
        rows.append(row | ({"overridden": hide(choice.overridden), "reason": hide(choice.reason)} if choice.reason else {}))
    if as_json:
        click.echo(json.dumps(rows, indent=2))
    else:
        columns = ("name", "value", "source", "overridden")
        print_table(("Name", "Value", "From", "Overridden"), [[shown(row.get(column)) for column in columns] for row in rows])


def _own(settings: Settings, name: str) -> Any:
    value = getattr(settings, name)
    if is_secret(name):
        return value and MASK
    return as_written(value)


def _source(name: str) -> str:
    if is_secret(name):
        folder = os.environ.get("CREDENTIALS_DIRECTORY")
        return "credential" if folder and os.path.exists(os.path.join(folder, name)) else "default"
    return "environment" if PREFIX + name.upper() in os.environ else "default"


# --- check, round-trip ---


def _worker_limits(_: click.Context, __: click.Parameter, values: tuple[str, ...]) -> dict[str, int]:
    limits = {}
    for value in values:
        name, _equals, seconds = value.rpartition("=")
        if not name or not seconds.isdecimal():
            raise click.BadParameter(f"{value!r} is not a worker's name and a number of seconds, such as batch=3600")
        limits[name] = int(seconds)
    return limits


@main.command()
@click.option("--scheduler", help="Also load this beat scheduler. An empty value loads the application's own scheduler.")
@click.option("--waiting", is_flag=True, help="Also fail if waiting tasks need a task name or queue that this release removes.")
@click.option("--broker", "strict", is_flag=True, help="Also fail if the broker or the result backend cannot be checked.")
@click.option(
    "--allow-unchecked",
    type=click.Choice(["broker", "result-backend"]),
    multiple=True,
    help="Exempt this server from --broker. It is still checked if it responds. Can be repeated.",
)
@click.option(
    "--consumer-timeout",
    type=click.IntRange(min=1),
    metavar="SECONDS",
    help=f"RabbitMQ's consumer timeout, which clients cannot read. Defaults to {broker_checks.DEFAULT_CONSUMER_TIMEOUT}.",
)
@click.option(
    "--worker-time-limit",
    "worker_limits",
    multiple=True,
    callback=_worker_limits,
    metavar="NAME=SECONDS",
    help="A worker's own time limit, to compare with the consumer timeout. Can be repeated.",
)
# pools.py reads this option from the command line, as it does for `celery worker`.
@click.option(
    "--pool",
    multiple=True,
    expose_value=False,
    metavar="NAME",
    help="A pool that workers are started with. An empty value, the default, is the application's choice, and `none` is for a host "
    "without workers. Can be repeated.",
)
def check(
    scheduler: str | None,
    waiting: bool,
    strict: bool,
    allow_unchecked: tuple[str, ...],
    consumer_timeout: int | None,
    worker_limits: dict[str, int],
) -> None:
    """Load the application as a worker does, check the broker and the result backend, and report any problem.

    The servers only need to be running with --broker or --waiting. Warnings, and anything that could not be checked, are listed on
    standard error.
    """
    from celery_platform import limits

    settings = read_settings()
    if denied := limits.denied_signals():
        raise click.ClickException(
            f"This process may not send {', '.join(denied)} to its own child, so time limits and revoke(terminate=True) cannot stop "
            "tasks. A security profile (AppArmor, SELinux or seccomp) blocks the signals. With Podman on an AppArmor host, use "
            "runc instead of crun. Otherwise, allow signals between the service's processes."
        )
    required = {server for server in ("broker", "result-backend") if strict and server not in allow_unchecked}
    unchecked = _report(broker_checks.check_redis(settings), required, settings)
    from celery_platform.worker import app

    with application.explained():
        tasks = application.load_tasks(app)
        if scheduler is not None:
            application.check_scheduler(app, scheduler)
    compatibility.report(app, settings)
    unchecked += _report(broker_checks.check_rabbitmq(app, settings, consumer_timeout, worker_limits), required, settings)
    if waiting:
        unchecked += _check_waiting(settings)
    for subject in unchecked:
        click.echo(f"Not checked: {printable(masker(settings)(subject))}", err=True)
    click.echo(f"ok: {len(tasks)} tasks in {settings.application}")


def _report(findings: Iterable[broker_checks.Finding], required: set[str], settings: Settings) -> list[str]:
    """Print the warnings among the findings, and return the checks that could not be made.

    Raises:
        click.ClickException: if there are errors, or if a required server could not be checked.
    """
    mask, errors, unchecked = masker(settings), [], []
    for level, server, text in findings:
        # The deploy reads warnings line by line.
        line = " ".join(printable(mask(text)).split())
        if level == "warning":
            click.echo(f"Warning: {line}", err=True)
        elif level == "error":
            errors.append(line)
        elif server.replace(" ", "-") in required:
            errors.append(f"Cannot check {line}.")
        else:
            unchecked.append(line)
    if errors:
        raise click.ClickException("\n".join(errors))
    return unchecked


def _counted(found: Mapping[str, int]) -> str:
    return ", ".join(f"{printable(name)} ({count})" for name, count in sorted(found.items()))


def _check_waiting(settings: Settings) -> list[str]:
    """Check that this release has the task names and queues of all waiting tasks, and return what the broker does not reveal.

    Raises:
        click.ClickException: if it lacks any, or if the broker cannot be read.
    """
    with open_site() as (app, store):
        with app.connection_for_read(connect_timeout=ANSWER_TIMEOUT) as connection:
            connection.ensure_connection(max_retries=1, timeout=ANSWER_TIMEOUT)
        replies = app.control.inspect(timeout=queue_status.REPLY_TIMEOUTS[0]).registered() or {}
        ignored = {UNREADABLE_LETTER} if replies else {UNREADABLE_LETTER, UNKNOWN_TASK}
        found = Counter(letter.task for letter in store.list() if letter.reason not in ignored and "task" in letter.original.headers)
        if settings.uses_redis_broker:
            found += queue_status.waiting_tasks(settings)
        left = queue_status.left_tasks(app, settings) if replies else {}
    # Any producer can send any name, so names that the running workers lack too are ignored. Celery appends ` [rate_limit=1/s]`.
    known = {str(name).partition(" ")[0] for names in replies.values() for name in names} if replies else found
    if lacking := {name: count for name, count in found.items() if name in known and name not in app.tasks}:
        raise click.ClickException(
            f"{settings.application} does not define these tasks, which are still waiting in the broker: {_counted(lacking)}. "
            "Keep the task names registered until the tasks have run, or remove the tasks with "
            "`celery-platform scheduled cancel --all --task NAME` and `celery-platform dead-letters purge --all --task NAME`."
        )
    if left:
        raise click.ClickException(
            f"{PREFIX}QUEUES omits queues that still contain tasks: {_counted(left)}. Keep these queues declared, without routing "
            "new tasks to them, until they are empty. To discard the tasks instead, run `celery purge -Q NAME`."
        )
    return [
        "tasks that workers have already received",
        "undeclared queues that no running worker consumes" if replies else "undeclared queues, because no worker replied",
        *(["scheduled tasks and the names of queued tasks, which RabbitMQ does not reveal"] if settings.uses_rabbitmq else []),
    ]


class Unavailable(click.ClickException):
    """The broker or the result backend is away, which tells nothing of the workers."""

    exit_code = os.EX_UNAVAILABLE


@main.command("round-trip")
@click.option(
    "--timeout", type=click.FloatRange(min=0, min_open=True), default=30, show_default=True, help="Seconds to wait for all replies."
)
@click.option("--worker", "workers", multiple=True, help="Test this worker (name@host) instead of each queue. Can be repeated.")
def round_trip(timeout: float, workers: tuple[str, ...]) -> None:
    """Send a test task to each queue and print the round-trip time."""
    from celery_platform import round_trip as ours

    settings = read_settings()
    from redis import RedisError

    from celery_platform.worker import app

    names = [queue.name for queue in settings.queues]
    missing = []
    try:
        for answer in ours.ping_workers(app, list(workers), timeout) if workers else ours.ping_queues(app, names, timeout):
            if answer.seconds is not None:
                told = f"{answer.seconds * 1000:.0f} ms"
            elif workers and app.conf.result_backend:
                told = answer.error or "busy with application tasks"
            else:
                told = answer.error or "sent; the reply cannot be checked without a result backend"
            if answer.error:
                missing.append(answer.queue)
            click.echo(f"{answer.queue}: {printable(masker(settings)(told))}")
    except (KombuError, RedisError, BackendError, OSError) as error:
        raise Unavailable(f"The broker or the result backend cannot be reached: {masker(settings)(str(error))}") from error
    if missing:
        raise click.ClickException(f"No reply from {', '.join(missing)}")


@main.command("generate-key")
def generate_key() -> None:
    """Print a new key for the `encryption_keys` credential."""
    from celery_platform import serialization as ours

    click.echo(ours.generate_key())


# --- another broker ---


@main.command("move-tasks")
@click.option("--from", "url", required=True, help="URL of the source broker, without its password.")
def move_tasks(url: str) -> None:
    """Move tasks and dead letters from another broker to the current broker.

    Stop the source broker's workers first. The source broker's password is read from standard input. If the command is interrupted,
    run it again to resume.
    """
    from celery_platform import move

    with open_site() as (app, store):
        try:
            brought = move.bring(url, sys.stdin.readline().rstrip("\n"), app, store, read_settings())
        except (BadSettings, LookupError) as error:
            raise click.ClickException(str(error)) from error
    for queue, count in sorted(brought.items()):
        click.echo(f"{queue}: {count}")
    if not brought:
        click.echo("nothing to move")


main.add_command(dead_letters)
main.add_command(repair_delays)
main.add_command(queues)
main.add_command(stream)
main.add_command(scheduled)
main.add_command(requeue_legacy)

# --- metrics ---


def _address(_: click.Context, __: click.Parameter, value: str) -> tuple[str, int]:
    host, _colon, port = value.rpartition(":")
    if not host or not port.isdecimal():
        raise click.BadParameter(f"{value!r} is not an address and port, such as 127.0.0.1:9808 or [::1]:9808")
    return host.strip("[]"), int(port)


_file = click.Path(exists=True, dir_okay=False, path_type=Path)


@main.command(context_settings={"auto_envvar_prefix": "CELERY_EXPORTER"})
@click.option("--listen", default="127.0.0.1:9808", show_default=True, callback=_address, help="Address and port to listen on.")
@click.option("--tls-cert", type=_file, help="Serve only HTTPS, with this certificate.")
@click.option("--tls-key", type=_file, help="Private key of the certificate.")
@click.option("--tls-client-ca", type=_file, help="Require a client certificate signed by this CA.")
@click.option("--worker", multiple=True, help="Expected worker (name@host), reported as down while it is absent. Can be repeated.")
@click.option("--most-tasks", type=click.IntRange(min=1), default=100_000, show_default=True, help="Maximum number of tasks to track.")
def exporter(
    listen: tuple[str, int],
    tls_cert: Path | None,
    tls_key: Path | None,
    tls_client_ca: Path | None,
    worker: tuple[str, ...],
    most_tasks: int,
) -> None:
    """Serve broker, task and worker metrics to Prometheus.

    Each option can also be set as an environment variable, such as CELERY_EXPORTER_LISTEN. Separate several workers in
    CELERY_EXPORTER_WORKER with spaces.
    """
    settings = read_settings()
    if (tls_cert is None) != (tls_key is None) or (tls_client_ca and not tls_cert):
        raise click.UsageError("--tls-cert and --tls-key must be used together, and --tls-client-ca requires both.")
    try:
        from celery_platform import exporter as ours
    except ImportError as error:
        raise click.ClickException(f"{error}; install celery-platform[monitor]") from error
    from celery_platform.monitor import app

    logging.basicConfig(level=settings.log_level, format="%(levelname)s: %(message)s")
    tls = ours.Tls(tls_cert, tls_key, tls_client_ca) if tls_cert and tls_key else None
    try:
        ours.serve(app, settings, listen, tls, worker, most_tasks)
    except OSError as error:
        raise click.ClickException(str(error)) from error


if __name__ == "__main__":
    main(prog_name="celery-platform")
