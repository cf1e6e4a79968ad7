"""`celery-platform test-alert`: sends a message as a worker would."""

from __future__ import annotations

import socket

import click

from celery_platform._core.receivers import Receiver
from celery_platform.cli._answers import print_answer
from celery_platform.cli.console import read_settings


@click.command("test-alert", hidden=True)
def send_alert() -> None:
    """Send a test alert, and print the receiver's answer for `celery-stack test-alert`."""
    settings = read_settings()
    if (url := settings.alert_webhook or settings.alert_email) is None:
        raise click.ClickException("The workers have no receiver. Deploy the setting first.")
    print_answer(Receiver(url.get_secret_value(), settings.alert_timeout).test(f"Workers on {socket.gethostname()}", urgent=False))
