"""`celery-platform generate-key`: prints a new encryption key."""

from __future__ import annotations

import click


@click.command("generate-key")
def generate_key() -> None:
    """Print a new key for the `encryption_keys` credential."""
    from celery_platform._serialization import keyring

    click.echo(keyring.generate_key())
