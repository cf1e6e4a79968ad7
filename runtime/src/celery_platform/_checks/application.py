"""Finds the application's Celery settings that the deployment cannot honour, for `celery-platform check`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from celery import Celery

from celery_platform._bootstrap import configuration, setting_rules
from celery_platform._brokers import routing
from celery_platform._core.constants import BUILT_IN_PREFIXES
from celery_platform.settings import Settings

#: A later change of one of these settings undoes the deployment's configuration.
APPLIED_ONCE = ("broker_url", "broker_transport_options", "result_backend", "task_queues", "task_routes")


class Finding(NamedTuple):
    """A Celery setting that does not apply, the reason, and the fix. Without a fix, tasks behave as the application intends."""

    setting: str
    reason: str
    fix: str = ""


def findings(app: Celery, settings: Settings) -> Iterator[Finding]:
    """Yield the findings for a worker's application, once its tasks are loaded."""
    choices = {choice.name: choice for choice in configuration.choices_of(app)}
    for choice in choices.values():
        # Nearly every application names a broker and a result backend for development.
        if choice.fix or (choice.reason and choice.name not in ("broker_url", "result_backend")):
            yield Finding(choice.name, choice.reason, choice.fix)
    for name in APPLIED_ONCE:
        if name in choices and app.conf[name] != choices[name].value:
            yield Finding(name, "a task module replaces the deployment's value; set it where the application is created instead")
    for name in setting_rules.SERIALIZERS:
        if configuration.names_pickle(app.conf[name]):
            yield Finding(name, "a task module enables pickle", "Use json")
    if app.conf.worker_pool_restarts and "pool_restart" not in settings.control_commands:
        yield Finding("worker_pool_restarts", "workers refuse pool_restart", "Add it to control_commands in celery_app_settings")
    if router := routing.router_of(app):
        yield from _destinations(app, router)


def _destinations(app: Celery, router: routing.Router) -> Iterator[Finding]:
    """Yield the tasks and schedule entries whose own options lead to no declared queue, or to several."""
    senders: list[tuple[str, object, dict[str, Any]]] = [
        (f"task {name}", name, {option: getattr(task, option, None) for option in ("queue", "exchange", "routing_key")})
        for name, task in app.tasks.items()
        if not name.startswith(BUILT_IN_PREFIXES)
    ]
    senders += [
        (f"beat_schedule entry {name}", entry.get("task"), entry.get("options") or {})
        for name, entry in (app.conf.beat_schedule or {}).items()
        if isinstance(entry, dict)
    ]
    for subject, name, options in senders:
        targets = router.static_targets(str(name), options)
        if len(targets) > 1:
            reason = f"the bindings deliver {subject} to several queues ({', '.join(targets)})"
            yield Finding("task_queues", reason, "Route it to one queue, or send a group with one signature for each queue")
        elif options.get("queue") and not router.knows(targets[0]):
            yield Finding("task_queues", f"{subject} names the undeclared queue {targets[0]}", routing.DECLARE)
