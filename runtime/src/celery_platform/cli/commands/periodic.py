"""`celery-platform periodic`: lists the periodic tasks, and runs one outside its schedule."""

from __future__ import annotations

import json
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import click
from celery import Celery

from celery_platform._core.masking import masker
from celery_platform._core.text import duration, printable
from celery_platform.cli.console import format_cell, open_deployment, print_table, read_settings
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from celery_platform._observability.periodic_report import Record, Report

#: Seconds after which `list` warns that beat's report is stale.
STALE_AFTER = 60

json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


@click.group()
def periodic() -> None:
    """List and run periodic tasks.

    Both commands use the report that beat stores. If the deployment has no Redis, run them on the beat host.
    """


@periodic.command("list")
@json_option
def list_entries(as_json: bool) -> None:
    """List the entries of beat's schedule, with their last run, last success and next run in UTC."""
    settings = read_settings()
    with open_deployment() as (app, _):
        report = _read_report(app, settings)
    now = time.time()
    entries = [_describe(record, now) for record in sorted(report.records.values(), key=lambda record: record.name)]
    if as_json:
        summary = {"scheduler": report.scheduler, "reported": _iso(report.time), "omitted": report.omitted}
        click.echo(json.dumps(summary | {"entries": entries}, indent=2))
    else:
        fields = ("entry", "task", "schedule", "last_run", "last_success", "next_run")
        rows = [(*(format_cell(entry[field]) for field in fields), _state(entry)) for entry in entries]
        print_table(("Entry", "Task", "Schedule", "Last run", "Last success", "Next run", "State"), rows)
        click.echo(f"{len(entries)} periodic tasks")
    if report.omitted:
        click.echo(f"Warning: {report.omitted} further entries are neither listed nor monitored.", err=True)
    if any(entry["overdue_seconds"] for entry in entries):
        click.echo("A task is overdue if beat, the broker or the workers are unavailable. `celery-stack status` checks them.", err=True)
    if now - report.time > STALE_AFTER:
        click.echo(f"Warning: beat last reported at {_iso(report.time)}. Check that it is running.", err=True)


@periodic.command()
@click.argument("name")
@click.option("--dry-run", is_flag=True, help="Check the entry, but do not send its task.")
@json_option
def run(name: str, dry_run: bool, as_json: bool) -> None:
    """Send the task of the entry NAME now, with its arguments and options.

    The entry's last and next run do not change. If the task succeeds, the entry is no longer overdue.
    """
    from celery_platform._operations import periodic_runs

    settings = read_settings()
    with open_deployment() as (app, _):
        kind = _read_report(app, settings).scheduler
        try:
            entry = periodic_runs.find_runnable(app, settings, kind, name)
            id = None if dry_run else periodic_runs.send(app, entry)
        except periodic_runs.NotRunnable as error:
            raise click.ClickException(printable(masker(settings)(str(error)))) from error
    if as_json:
        click.echo(json.dumps({"entry": name, "task": entry.task, "id": id, "changed": True, "dry_run": dry_run}, indent=2))
    else:
        click.echo(printable(f"Would send {entry.task}" if dry_run else f"Sent {entry.task} with the ID {id}"))


def _read_report(app: Celery, settings: Settings) -> Report:
    from celery_platform._beat.report_store import store_for

    store = store_for(settings)
    report = store.load() if store else None
    if store is None or report is None:
        where = "" if settings.redis_store else " Without Redis, this command works only on the beat host."
        raise click.ClickException(f"Beat has not reported its schedule. Check that beat is running this release.{where}")
    return report.with_successes(store.peek_successes(report.records), time.time())


def _describe(record: Record, now: float) -> dict[str, Any]:
    return {
        "entry": record.name,
        "task": record.task,
        "schedule": record.schedule,
        "enabled": record.enabled,
        "last_run": _iso(record.last_run),
        "last_success": _iso(record.last_success),
        "next_run": _iso(record.next_run),
        "overdue_seconds": int(record.overdue(now)),
    }


def _state(entry: dict[str, Any]) -> str:
    if entry["overdue_seconds"]:
        return f"overdue by {duration(entry['overdue_seconds'])}"
    return "ok" if entry["enabled"] else "disabled"


def _iso(timestamp: float | None) -> str | None:
    return None if timestamp is None else datetime.fromtimestamp(round(timestamp), UTC).isoformat()
