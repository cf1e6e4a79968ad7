"""The output that the playbooks read. Later versions of the playbooks read it from this release, so the format must not change."""

from __future__ import annotations

import json

import click

answer_option = click.option("--answer", is_flag=True, hidden=True)


def print_answer(value: object) -> None:
    """Print a value as JSON. A line break and a key separate it from the application's own output."""
    click.echo("\n" + json.dumps({"celery-platform": value}))
