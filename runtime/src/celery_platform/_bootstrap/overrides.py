"""Reports the effective configuration, and the application's settings that the deployment overrides."""

from __future__ import annotations

import logging
from dataclasses import replace

from celery import signals

from celery_platform._bootstrap.configuration import Choice, celery_config
from celery_platform._bootstrap.setting_rules import INTERDEPENDENT, SETTING_NAMES
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.configuration")


def log_overrides(choices: list[Choice]) -> None:
    """Log the application's settings that are overridden. The values are omitted, because they may contain passwords."""
    for choice in choices:
        if choice.reason:
            logger.warning(
                "The application's %s is overridden (`celery-platform config` shows both values): %s", choice.name, choice.reason
            )


def log_overrides_at_start(choices: list[Choice]) -> None:
    """Log the overrides once a worker or beat has set up logging."""
    signals.celeryd_after_setup.connect(lambda **_: log_overrides(choices), weak=False)
    signals.beat_init.connect(lambda **_: log_overrides(choices), weak=False)


def effective_choices(choices: list[Choice], settings: Settings) -> list[Choice]:
    """Return the choices for display, with the time limits that workers apply. A value derived from the environment gets that source.

    `settings` must include the application's own values (`with_application_values`).
    """
    scheme = settings.broker_url.partition("://")[0]
    unset = {name: getattr(settings, name) for name in (*INTERDEPENDENT.values(), "visibility_timeout") if name not in settings.given}
    defaults = celery_config(replace(Settings(application=settings.application, broker_url=f"{scheme}://"), **unset))
    effective = []
    for choice in choices:
        name, value, source = choice[:3]
        chosen = value
        if name == "task_soft_time_limit" and source == "default" and "task_time_limit" in settings.own:
            chosen = None
        elif value is None and name in SETTING_NAMES and source != "application":
            chosen = getattr(settings, SETTING_NAMES[name])
        elif name == "task_routes":
            chosen = value[0].describe()
            source = "environment" if source == "default" and settings.routes else source
        elif source == "default" and defaults.get(name, value) != value:
            source = "environment"
        effective.append(choice._replace(value=chosen, source=source))
    return effective
