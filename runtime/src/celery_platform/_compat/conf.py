"""DOCSTRING."""

from __future__ import annotations

from typing import Any

from celery import Celery
from celery.app.utils import Settings as CelerySettings

from celery_platform._compat import early_binding


def is_set(app: Celery, name: str) -> bool:
    """Tell whether an application sets a setting of Celery, by its new name, its old one or with a namespace.

    Before 5.7, Celery's own `conf.value_set_for` knows only the new names.
    """
    # Any access by name replaces a configuration that is still to be loaded.
    _ = app.conf["task_acks_late"]
    conf: Any = app.conf
    return name in CelerySettings({}, conf.maps[:-1], conf._keys, conf.prefix)


def put(app: Celery, values: dict[str, Any]) -> None:
    """Put settings of Celery, by their new names, over all that an application sets, also in the tasks that are bound already.

    Before 5.7, one that an application sets with a namespace (`CELERY_ACCEPT_CONTENT`, as Django projects do) wins over one without.
    """
    conf: Any = app.conf
    early_binding.update_tasks(app, values)
    # Not by `conf.update`, which makes a new router: who has the lock for that may be a thread that waits for this configuration.
    conf.changes.update(values)
    if conf.prefix:
        conf.changes.update({conf._to_keys(name)[0]: value for name, value in values.items()})
