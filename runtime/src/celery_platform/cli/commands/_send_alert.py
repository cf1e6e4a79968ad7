"""`celery-platform test-alert`: sends a message as a worker would."""

from __future__ import annotations

import socket

import click

from celery_platform._observability.webhook import receiver_for
from celery_platform.cli._answers import print_answer
from celery_platform.cli.console import read_settings


@click.command("test-alert", hidden=True)
def send_alert() -> None:
    """Send a test alert, and print the receiver's answer for `celery-stack test-alert`."""
    settings = read_settings()
    if (url := settings.alert_webhook or settings.alert_email) is None:
        raise click.ClickException("The workers have no receiver. Deploy the setting first.")
    print_answer(receiver_for(settings, url).test(f"Workers on {socket.gethostname()}", urgent=False))
