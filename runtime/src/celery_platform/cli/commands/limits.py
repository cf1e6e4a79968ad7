"""`celery-platform limits`: shows each concurrency limit and the tasks that hold its slots."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

import click

from celery_platform._brokers.lanes import divided
from celery_platform._core.masking import masker
from celery_platform._core.text import printable
from celery_platform._resilience.slot_store import SlotStore
from celery_platform.cli.console import print_table, read_settings
from celery_platform.exceptions import SlotsUnavailable
from celery_platform.settings import Settings


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def limits(as_json: bool) -> None:
    """Show each concurrency limit and the tasks that hold its slots.

    A slot is marked as expired if its worker has stopped renewing it. It does not count as used, and a waiting task will free it.
    """
    settings = read_settings()
    try:
        found = _read_limits(settings) if settings.concurrency_limits else []
    except SlotsUnavailable as error:
        raise click.ClickException(f"Cannot read the slots from Redis: {printable(masker(settings)(str(error)))}") from error
    if as_json:
        click.echo(json.dumps({"limits": found}, indent=2))
    elif found:
        print_table(("Limit", "Used", "Task", "ID", "Worker", "Since", ""), [row for limit in found for row in _rows(limit)])
    else:
        click.echo("No concurrency limits are set. Add concurrency_limits to celery_app_settings.")


def _read_limits(settings: Settings) -> list[dict[str, Any]]:
    store, found = SlotStore(settings), []
    for limit, setting in settings.concurrency_limits.items():
        buckets = divided(limit, setting)
        slots = int(setting) * len(buckets)
        holders = [
            {"id": holder.id, "task": holder.task, "worker": holder.worker, "since": _format_time(holder.since), "expired": expired}
            for bucket in buckets
            for holder, expired in store.holders(bucket)
        ]
        found.append({"limit": limit, "slots": slots, "used": sum(not holder["expired"] for holder in holders), "holders": holders})
    return found


def _format_time(timestamp: float) -> str:
    return datetime.fromtimestamp(timestamp, UTC).isoformat(timespec="seconds")


def _rows(limit: dict[str, Any]) -> list[tuple[str, ...]]:
    usage = (limit["limit"], f"{limit['used']}/{limit['slots']}")
    rows = [(*usage, *(run[name] for name in ("task", "id", "worker", "since")), "expired" * run["expired"]) for run in limit["holders"]]
    return rows or [(*usage, "-", "-", "-", "-", "")]
