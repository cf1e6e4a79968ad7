"""Released names that have no direct successor. `_moved.py` provides them under their former names; nothing else imports this module."""

from __future__ import annotations

import functools
import logging
import os
import pkgutil
from collections.abc import Callable
from importlib import import_module
from types import ModuleType
from typing import Any

from celery import Celery, bootsteps, current_app, signals
from celery.worker.consumer import Consumer

from celery_platform._bootstrap import monitor
from celery_platform._brokers import outages, publishing, stats
from celery_platform._brokers.redis import lua
from celery_platform._compat import backports, celery54_delays, extensions
from celery_platform._core import patches
from celery_platform._core.masking import masker, without_secrets
from celery_platform._execution import attempts, exits, prefork, time_limits
from celery_platform._observability.logs import destinations, printing, records
from celery_platform._resilience import circuit_breaker
from celery_platform._results import redis_backend, retries
from celery_platform._serialization import encryption, redaction
from celery_platform.exceptions import BadSettings, PlatformError
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.deliveries")

EXIT_BAD_SETTINGS = os.EX_CONFIG
WIDTH = 240
CLAIM_SHA = lua.CLAIM.sha

# --- Start-up ---

_CONNECTIONS = ("broker", "guards", "rabbitmq_transport", "publishing", "redis_transport")
#: The modules whose `install` each role called in 0.2.0, in order.
PARTS = {
    "worker": (
        *("versions", *_CONNECTIONS, "limits", "compression", "serialization", "replies", "remote_control", "events", "chords", "results"),
        *("logs", "stacks", "systemd", "beat", "daylight_saving", "resilience", "revokes", "deliveries", "task_events", "telemetry"),
        *("alerts", "round_trip"),
    ),
    "producer": ("versions", *_CONNECTIONS, "serialization", "chords", "results"),
    "monitor": (*_CONNECTIONS, "compression"),
}


def parts(role: str) -> list[ModuleType]:
    """Return the modules in `PARTS` for a role."""
    return [import_module(f"celery_platform.{name}") for name in PARTS[role]]


WORKER_PARTS = tuple(parts("worker"))


def install_role(app: Celery, settings: Settings, role: str) -> None:
    """Add the behaviour of a worker, a producer or a monitor to a configured application."""
    pkgutil.resolve_name(f"celery_platform._bootstrap.{role}:install")(app, settings)


def load_monitor() -> Celery:
    """Configure and return `celery_platform.monitor.bare`."""
    return monitor.load_monitor(pkgutil.resolve_name("celery_platform.monitor:bare"))


def install_backports(app: Celery, settings: Settings) -> None:
    """Add the backports for older versions of Celery, including those for workers."""
    backports.install(app, settings)
    backports.install_worker(app)


def install_delays(app: Celery, declares: bool) -> None:
    """Add delayed delivery on RabbitMQ to Celery 5.4."""
    celery54_delays.install(app)
    if declares:
        signals.worker_init.connect(lambda **_: publishing.declare_delays(app), weak=False)


def install_guards(app: Celery, settings: Settings) -> None:
    """Add the handling of broker outages, and of tasks that exit."""
    outages.install(app, settings)
    outages.declare_delays_once()
    exits.install(app, settings)
    exits.fail_on_memory_error()


def install_limits(app: Celery, settings: Settings) -> None:
    """Add the time limits."""
    prefork.install(app, settings)
    time_limits.install(app, settings)


def install_logs(app: Celery, settings: Settings) -> None:
    """Add the log records, formats and handlers."""
    for module in (records, printing, destinations):
        module.install(app, settings)


def install_results(app: Celery, settings: Settings) -> None:
    """Add the handling of an unavailable result backend."""
    redis_backend.install(app, settings)
    retries.install(app, settings)


def keep_events() -> None:
    """Buffer the current application's events during a broker outage."""
    outages.buffer_events(current_app)


def become(configuration: object, kind: type) -> None:
    """Change the class of a Celery configuration."""
    patches.PRODUCER_CONF.set_class(configuration, kind)


class BindingStep(bootsteps.Step):
    """A consumer bootstep that adds `encryption.BindingConsumer`."""

    mixin: type = encryption.BindingConsumer

    def __init__(self, consumer: Consumer, **_: object) -> None:
        super().__init__(consumer)
        consumer.__class__ = extensions.subclass(type(consumer), [self.mixin])


class RedactingStep(BindingStep):
    """A consumer bootstep that adds `redaction.RedactingConsumer`."""

    mixin = redaction.RedactingConsumer


# --- Circuit breakers, which pybreaker used to drive ---

OPENED_AT, SUCCESS_COUNTER = None, 0


def increment_success_counter(self: Any) -> None:
    """Count a success of a `SharedCircuit`."""
    self.success_counter += 1


class Changes:
    """A pybreaker listener that logs state changes."""

    def state_change(self, cb: Any, old_state: Any, new_state: Any) -> None:
        """Log the new state."""
        circuit_breaker.log_state(cb.name, new_state.name)


# --- Others ---


class StoreError(PlatformError):
    """No longer raised: a dead letter that cannot be read is listed with the reason `unreadable`."""


class RabbitMQ(stats.RabbitMQPoller):
    """`RabbitMQPoller` with its constructor of 0.1.0."""

    def __init__(self, app: Celery, settings: Settings, events: object) -> None:
        super().__init__(app, settings)
        self.events = events


def insist(self: Consumer, store: Callable[[], object], settle: Callable[[], object]) -> None:
    """Call `store` until it succeeds, then call `settle`. This was a method of `CountingConsumer`."""
    try:
        store()
    except Exception as error:
        logger.error("Cannot write to the broker, retrying in %d s: %s: %s", attempts.RETRY_INTERVAL, type(error).__name__, error)
        self.timer.call_after(attempts.RETRY_INTERVAL, insist, (self, store, settle))
    else:
        settle()


def hider(settings: Settings) -> Callable[[Any], Any]:
    """Return a function that converts any value to JSON types and masks its secrets."""
    return functools.partial(without_secrets, mask=masker(settings))


def check_queue_names(settings: Settings) -> None:
    """Raise BadSettings if RabbitMQ would deliver one queue's countdown tasks to another queue as well."""
    for conflict in settings.conflicts():
        if conflict.inputs == {"broker_url", "queues"}:
            raise BadSettings(conflict.text)
