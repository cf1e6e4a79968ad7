"""Gives an application what production needs of this package, by the role of its process: a worker (or beat), a producer, a monitor."""

from __future__ import annotations

import os
from importlib import import_module
from types import ModuleType

from celery import Celery

from celery_platform import application, broker, configuration
from celery_platform.settings import Settings, load_settings

#: Modules whose `install` each role takes, in this order: a later one may wrap what an earlier one has changed. Imported only then.
_CONNECTIONS = ("broker", "failover", "guards", "rabbitmq_transport", "publishing", "redis_transport")
PARTS = {
    "worker": (
        *("pools", "versions", "coroutines", "gevent_pool", "keepalive"),
        *_CONNECTIONS,
        *("queues", "serializers", "started"),
        *("limits", "compression", "serialization", "scheduled_control", "replies", "remote_control", "events", "chords", "results"),
        *("logs", "stacks", "log_handlers", "beat_service"),
        *("systemd", "beat", "daylight_saving", "resilience", "revokes", "deliveries", "task_events", "telemetry", "alerts", "round_trip"),
    ),
    "producer": ("versions", "coroutines", *_CONNECTIONS, "queues", "serializers", "serialization", "chords", "results"),
    "monitor": (*_CONNECTIONS, "compression"),
}


def parts(role: str) -> list[ModuleType]:
    """Import the parts of a role."""
    return [import_module(f"celery_platform.{name}") for name in PARTS[role]]


def install(app: Celery, settings: Settings, role: str) -> None:
    """Install the parts of a role."""
    for part in parts(role):
        part.install(app, settings)


def load_worker() -> Celery:
    """Return the user's application as workers and beat run it.

    Raises:
        BadSettings: if the settings cannot be worked with.
        BadApplication: if `application` names none.
    """
    # That of producers would configure the application, too.
    os.environ.pop("CELERY_LOADER", None)
    given = load_settings()
    app = application.find(given.application)
    broker.override_environment()
    own_broker = app.conf.broker_url
    settings = configuration.with_own(app, given)
    choices = configuration.apply(app, given)
    configuration.tell_at_start(choices)
    install(app, settings, "worker")
    application.serve_twins(app, own_broker)
    return app


def load_producer() -> Celery:
    """Return the user's application as a process has it that only sends tasks; raises as `load_worker` does."""
    from celery_platform import producer

    app = application.find(load_settings().application)
    producer.configure(app)
    return app


def load_monitor(app: Celery | None = None) -> Celery:
    """Return an application, an empty one by default, with the way to the broker and nothing of what a worker does.

    Raises:
        BadSettings: if the settings cannot be worked with.
    """
    from celery_platform import events, remote_control

    app, settings = app or Celery("monitor"), load_settings()
    configuration.apply(app, settings)
    install(app, settings, "monitor")
    app.control.mailbox = remote_control.of_monitors(app.control.mailbox)
    events.guard_monitor()
    if settings.uses_redis_broker:
        # Else, while it waits for workers' replies, kombu looks for tasks to redeliver, which is theirs to do.
        app.conf.broker_transport_options |= {"ack_emulation": False}
    return app
