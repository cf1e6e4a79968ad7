"""DOCSTRING."""

from __future__ import annotations

from typing import Any

from celery import Celery, _state, signals

from celery_platform._compat import early_binding


def merge_duplicate_apps(app: Celery, broker_url: str) -> None:
    """Let every further Celery application that the same code makes be this one.

    A factory that is called once more (by a module of tasks, say) makes another instance, which Celery takes for the
    current one. It would have the settings of the code alone, and what is sent through it would go to their broker. One that
    has the same name, and that its own settings lead to the same broker, shares all that this one has.

    Args:
        app: The application, configured.
        broker_url: Its broker by its own settings, before they were overridden.
    """

    def unite(other: Celery) -> None:
        if other is app or vars(other) is vars(app) or other.main != app.main or other.conf.broker_url != broker_url:
            return
        # A task that both have is the one that this one has.
        for name, task in other._tasks.items():
            app._tasks.setdefault(name, task)
        app._pending.extend(other._pending)
        vars(other).clear()
        other.__dict__ = vars(app)
        early_binding.update_tasks(app, {setting: app.conf[setting] for _, setting in app.Task.from_config})

    def unite_all(**_: Any) -> None:
        for other in list(_state._get_active_apps()):
            unite(other)

    _state.connect_on_app_finalize(unite)
    unite_all()
    # By now, the modules of tasks are there.
    signals.celeryd_init.connect(unite_all, weak=False)
