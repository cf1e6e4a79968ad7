"""`celery-platform exporter`: runs the Prometheus exporter."""

from __future__ import annotations

import logging
from pathlib import Path

import click

from celery_platform.cli.console import read_settings


def _address(_: click.Context, __: click.Parameter, value: str) -> tuple[str, int]:
    host, _colon, port = value.rpartition(":")
    if not host or not port.isdecimal():
        raise click.BadParameter(f"{value!r} is not an address and port, such as 127.0.0.1:9808 or [::1]:9808")
    return host.strip("[]"), int(port)


_file = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command(context_settings={"auto_envvar_prefix": "CELERY_EXPORTER"})
@click.option("--listen", default="127.0.0.1:9808", show_default=True, callback=_address, help="Address and port to listen on.")
@click.option("--tls-cert", type=_file, help="Serve only HTTPS, with this certificate.")
@click.option("--tls-key", type=_file, help="Private key of the certificate.")
@click.option("--tls-client-ca", type=_file, help="Require a client certificate signed by this CA.")
@click.option("--worker", multiple=True, help="Expected worker (name@host), reported as down while it is absent. Can be repeated.")
@click.option("--most-tasks", type=click.IntRange(min=1), default=100_000, show_default=True, help="Maximum number of tasks to track.")
@click.option("--state-file", type=click.Path(dir_okay=False, path_type=Path), help="File that keeps queue waiting times across restarts.")
def exporter(
    listen: tuple[str, int],
    tls_cert: Path | None,
    tls_key: Path | None,
    tls_client_ca: Path | None,
    worker: tuple[str, ...],
    most_tasks: int,
    state_file: Path | None,
) -> None:
    """Serve broker, task and worker metrics to Prometheus.

    Each option can also be set as an environment variable, such as CELERY_EXPORTER_LISTEN. Separate several workers in
    CELERY_EXPORTER_WORKER with spaces.
    """
    settings = read_settings()
    if (tls_cert is None) != (tls_key is None) or (tls_client_ca and not tls_cert):
        raise click.UsageError("--tls-cert and --tls-key must be used together, and --tls-client-ca requires both.")
    try:
        from celery_platform._exporter import server
    except ImportError as error:
        raise click.ClickException(f"{error}; install celery-platform[monitor]") from error
    from celery_platform.monitor import app

    logging.basicConfig(level=settings.log_level, format="%(levelname)s: %(message)s")
    tls = server.Tls(tls_cert, tls_key, tls_client_ca) if tls_cert and tls_key else None
    try:
        server.serve(app, settings, listen, tls, worker, most_tasks, state_file)
    except OSError as error:
        raise click.ClickException(str(error)) from error
