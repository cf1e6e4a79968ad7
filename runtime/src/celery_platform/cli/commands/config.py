"""`celery-platform config`: prints the effective configuration and the source of each value."""

from __future__ import annotations

import json
import os
from functools import partial

import click

from celery_platform._bootstrap import configuration, overrides
from celery_platform._brokers.app_routing import settings_of
from celery_platform._core.masking import masker, without_secrets
from celery_platform.cli.console import format_cell, print_table, read_settings
from celery_platform.settings import FIELDS, MASK, PREFIX, Settings, as_written, is_secret


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def config(as_json: bool) -> None:
    """Print the effective configuration, without secrets, and where each value comes from."""
    settings = read_settings()
    from celery_platform.worker import app

    hide = partial(without_secrets, mask=masker(settings))
    platform_settings = [(PREFIX + name.upper(), hide(_displayed_value(settings, name)), _source(name)) for name in FIELDS]
    rows = [{"name": name, "value": value, "source": source} for name, value, source in platform_settings]
    for choice in overrides.effective_choices(configuration.choices_of(app), settings_of(app)):
        row = {"name": choice.name, "value": hide(choice.value), "source": choice.source}
        rows.append(row | ({"overridden": hide(choice.overridden), "reason": hide(choice.reason)} if choice.reason else {}))
    if as_json:
        click.echo(json.dumps(rows, indent=2))
    else:
        columns = ("name", "value", "source", "overridden")
        print_table(("Name", "Value", "From", "Overridden"), [[format_cell(row.get(column)) for column in columns] for row in rows])


def _displayed_value(settings: Settings, name: str) -> object:
    value = getattr(settings, name)
    if is_secret(name):
        return value and MASK
    return as_written(value)


def _source(name: str) -> str:
    if is_secret(name):
        directory = os.environ.get("CREDENTIALS_DIRECTORY")
        return "credential" if directory and os.path.exists(os.path.join(directory, name)) else "default"
    return "environment" if PREFIX + name.upper() in os.environ else "default"
