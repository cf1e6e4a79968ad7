"""Reads and overrides an application's Celery settings in the same way on all supported versions."""

from __future__ import annotations

from typing import Any

from celery import Celery
from celery.app.utils import Settings as CelerySettings

from celery_platform._compat import early_binding


def is_set(app: Celery, name: str) -> bool:
    """Return whether an application sets a Celery setting, under its new name, its old name or a namespace.

    Before Celery 5.7, `conf.value_set_for` recognises only the new names.
    """
    # Reading any setting loads a pending configuration.
    _ = app.conf["task_acks_late"]
    conf: CelerySettings = app.conf
    return name in CelerySettings({}, conf.maps[:-1], conf._keys, conf.prefix)


def put(app: Celery, values: dict[str, Any]) -> None:
    """Override Celery settings, given by their new names, in an application and in its tasks that are already bound.

    The namespaced names are set too. Before Celery 5.7, a namespaced setting (`CELERY_ACCEPT_CONTENT` in a Django project) takes precedence
    over the plain name.
    """
    conf: CelerySettings = app.conf
    early_binding.update_tasks(app, values)
    # Not `conf.update`, which creates a new router. The lock for that may be held by a thread that waits for this configuration.
    conf.changes.update(values)
    if conf.prefix:
        conf.changes.update({conf._to_keys(name)[0]: value for name, value in values.items()})
