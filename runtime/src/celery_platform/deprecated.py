"""Keeps the names of 0.1.0 importable from the modules that had them. Using one issues a DeprecationWarning."""

from __future__ import annotations

import functools
import os
import pkgutil
import sys
import warnings
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from celery import Celery

    from celery_platform.broker_state import RabbitMQ
    from celery_platform.settings import Settings


def _in(module: str, names: str) -> dict[str, str]:
    return {name: f"{module}:{name}" for name in names.split()}


#: The current location of each name, by the module that had it.
MOVED = {
    "cli": _in("dead_letter_commands", "UNITS list_ purge replay show") | _in("deprecated", "WIDTH hider"),
    "dead_letters": _in("deliveries", "CountedRequest CountingConsumer Death RETRY_INTERVAL install") | _in("deprecated", "StoreError"),
    "exporter": _in("broker_state", "ANSWER_TIMEOUT LOOK_TIMEOUT Redis")
    | _in("event_metrics", "BUCKETS GRACE LONGEST_NAME MOST_NAMES Names OTHER RETRY_INTERVAL SILENCE STATES Task")
    | _in("event_metrics", "WORKER_FORGOTTEN WORKER_TIMEOUT Worker")
    | {"RabbitMQ": "deprecated:rabbitmq_class()"},
    "guards": _in("rabbitmq_transport", "Channel Connection NACK_INTERVAL OVERRIDDEN SSLTransport Transport use_transport")
    | _in("publishing", "Once WAITING declare_delays delay_safely give_up")
    | _in("deprecated", "check_queue_names"),
    "logs": _in("masking", "SHORTEST_SECRET URL_PASSWORD")
    | _in("stacks", "BELOW_TASK STACK_ALL STACK_FIRST STACK_NEXT STACK_SIGNAL Stacks"),
    "monitor": {"load": "deprecated:load_monitor"},
    "queues": {"router": "queues:Router"},
    "redis_transport": {"CLAIM_SHA": "lua:CLAIM.sha"},
    "resilience": _in("circuits", "Changes CircuitBreaker LocalCircuit SharedCircuit is_no_failure")
    | _in("rate_limits", "SLACK UNITS")
    | _in("shared_store", "RECOVERY TIMEOUT")
    | {"FAILED": "lua:COUNT_FAILURE", "LOOK": "lua:ASK_CIRCUIT", "SUCCEEDED": "lua:FORGET_FAILURES", "TAKE": "lua:TAKE_TURN"},
    "worker": {"EXIT_BAD_SETTINGS": "deprecated:EXIT_BAD_SETTINGS", "PARTS": "deprecated:worker_parts()", "load": "loading:load_worker"},
}


def _resolve(location: str) -> Any:
    """Import `module:name`, or call `module:name()`. Imports wait until now because most would be circular or need an extra."""
    value = pkgutil.resolve_name(f"celery_platform.{location.removesuffix('()')}")
    return value() if location.endswith("()") else value


def forward(module: str) -> None:
    """Let a module answer for its former names."""
    # With `python -m`, the module is called __main__.
    moved = MOVED.get(module.removeprefix("celery_platform."), {})

    def former_name(name: str) -> Any:
        if name not in moved:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        advice = "" if moved[name].startswith("deprecated:") else f" Use celery_platform.{moved[name].replace(':', '.')}."
        warnings.warn(f"{module}.{name} is deprecated.{advice}", DeprecationWarning, stacklevel=2)
        return _resolve(moved[name])

    # A __getattr__ in the module's source would make mypy accept any misspelt name.
    vars(sys.modules[module])["__getattr__"] = former_name


# --- Names without a direct successor ---

EXIT_BAD_SETTINGS = os.EX_CONFIG
WIDTH = 240


class StoreError(Exception):
    """No longer raised: a dead letter that cannot be read is listed with the reason `unreadable`."""


def hider(settings: Settings) -> Callable[[Any], Any]:
    """Return a function that converts any value to JSON types and masks its secrets."""
    from celery_platform.masking import masker, without_secrets

    return functools.partial(without_secrets, mask=masker(settings))


def check_queue_names(settings: Settings) -> None:
    """Raise BadSettings if RabbitMQ would deliver one queue's countdown tasks to another queue as well."""
    from celery_platform.settings import BadSettings

    for conflict in settings.conflicts():
        if conflict.inputs == {"broker_url", "queues"}:
            raise BadSettings(conflict.text)


def load_monitor() -> Celery:
    """Configure and return `celery_platform.monitor.bare`."""
    from celery_platform import loading, monitor

    return loading.load_monitor(monitor.bare)


def worker_parts() -> tuple[Any, ...]:
    """Return the modules that a worker installs."""
    from celery_platform import loading

    return tuple(loading.parts("worker"))


@functools.cache
def rabbitmq_class() -> type[RabbitMQ]:
    """Return `broker_state.RabbitMQ` with its former constructor."""
    from celery_platform import broker_state

    class WithEvents(broker_state.RabbitMQ):
        def __init__(self, app: Celery, settings: Settings, events: object) -> None:
            super().__init__(app, settings)
            self.events = events

    return WithEvents
