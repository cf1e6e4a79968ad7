"""Keeps the tasks that a worker's application sends from reaching the broker that its code names.

There are two ways past the deployment's settings: publishing while the application is imported, and publishing from a subprocess.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from celery import Celery

from celery_platform._bootstrap import discovery
from celery_platform._brokers import other_brokers
from celery_platform._core import patches
from celery_platform.exceptions import BadApplication

PRODUCER_LOADER = "celery_platform.producer:Loader"
#: The name of the application, while it is being imported.
_importing: str | None = None


def export_producer_loader() -> None:
    """Make subprocesses producers. This process ignores the variable, because that loader would configure its application again."""
    patches.DEFAULT_LOADER.apply(_ignoring_producer_loader)
    os.environ["CELERY_LOADER"] = PRODUCER_LOADER


def _ignoring_producer_loader(get_loader: Callable[[Celery], Any]) -> Callable[[Celery], Any]:
    @functools.wraps(get_loader)
    def get_default_loader(app: Celery) -> Any:
        loader = get_loader(app)
        if loader == PRODUCER_LOADER:
            return app.loader_cls or "celery.loaders.app:AppLoader"
        return loader

    return get_default_loader


@contextmanager
def refusing_tasks(application: str) -> Iterator[None]:
    """Raise BadApplication for a task that is sent in this block, unless it belongs to another service."""
    global _importing
    patches.SEND_TASK.apply(_refusing)
    _importing = application
    try:
        yield
    finally:
        _importing = None


def _is_for_another_service(app: Celery, application: str, options: dict[str, Any]) -> bool:
    deployed = discovery.find_imported(application)
    if deployed is None or deployed is app:
        return bool(options.get("connection")) or (deployed is None and app.loader_cls == "app")
    return other_brokers.own_broker(app) != other_brokers.own_broker(deployed)


def _refusing(send: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(send)
    def send_task(app: Celery, name: str, *args: Any, **options: Any) -> Any:
        # The producers' loader configures the application before it sends.
        if _importing and app.loader_cls != PRODUCER_LOADER and not _is_for_another_service(app, _importing, options):
            raise BadApplication(
                f"the task {name} is sent while {_importing} is being imported, before the deployment's broker is known; "
                "send it from a signal such as worker_ready"
            )
        return send(app, name, *args, **options)

    return send_task
