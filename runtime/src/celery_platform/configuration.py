"""Puts the settings into an application, beside what the application sets itself."""

from __future__ import annotations

import logging
import math
import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

from celery import Celery, signals
from celery.app.defaults import DEFAULTS

from celery_platform import beat, broker, early_binding, queues, versions
from celery_platform.application import NO_PICKLE
from celery_platform.settings import PREFIX, BadSettings, Settings

logger = logging.getLogger(__name__)


class Choice(NamedTuple):
    """A setting of Celery, its value, and who chose it: `environment`, `application` or `default`."""

    name: str
    value: Any
    source: str
    #: What the application set instead, and why that is not in force; '' if it set nothing else.
    overridden: Any = None
    reason: str = ""


#: Settings of Celery that follow from one of ours.
FROM_SETTINGS: dict[str, str] = {
    "worker_prefetch_multiplier": "prefetch_multiplier",
    "worker_max_tasks_per_child": "max_tasks_per_child",
    "worker_proc_alive_timeout": "child_start_timeout",
    "result_expires": "result_expires",
    "result_chord_expires": "chord_expires",
    "timezone": "timezone",
}
#: Those that decide about other settings, too: with_own.
DECISIVE: dict[str, str] = {
    "task_soft_time_limit": "soft_time_limit",
    "task_time_limit": "time_limit",
    "task_default_queue": "default_queue",
}
#: All that are in force as they are in the environment, if they are there.
SETTING_OF: dict[str, str] = {
    **FROM_SETTINGS,
    **DECISIVE,
    "broker_url": "broker_url",
    "broker_pool_limit": "pool_limit",
    "result_backend": "result_backend",
    "result_compression": "result_compression",
    "task_queues": "queues",
    "worker_max_memory_per_child": "max_memory_per_child",
}

#: Results of an application that are kept here are not kept by a service of the deployment's.
OF_DEPLOYMENT = frozenset({"redis", "rediss", "sentinel", "amqp", "amqps", "rpc", "cache", "memory", "disabled"})

#: Settings of Celery that stay at their defaults unless we set them, whatever an application sets. By one of its own, it
#: would reach another broker or log in otherwise, use names that its login there is not allowed, or lose tasks. The last
#: ones have no effect, since formats of logs are ours (logs.py), and beat's unit has an option for its interval.
OF_CELERY = (
    *("broker_read_url", "broker_write_url", "broker_transport", "broker_use_ssl", "broker_login_method", "broker_connection_retry"),
    *("broker_user", "broker_password", "broker_port", "broker_vhost"),
    *("redis_backend_use_ssl", "redis_backend_credential_provider", "redis_username", "redis_password", "redis_port"),
    *("control_exchange", "event_exchange", "event_queue_prefix", "task_default_delivery_mode"),
    *("worker_log_format", "worker_task_log_format", "worker_log_datefmt", "worker_task_log_datefmt", "beat_max_loop_interval"),
)
#: The same where the broker is RabbitMQ: for its quorum queues, and where all durable ones are declared already.
OF_CELERY_ON_RABBITMQ = (
    *("task_queue_max_priority", "broker_native_delayed_delivery_queue_type", "worker_detect_quorum_queues"),
    *("control_queue_durable", "event_queue_durable", "worker_direct"),
)
#: The same where the broker is Redis and its transport ours: the task that Celery kills when the connection is lost has a lease that is
#: renewed, and nobody would run it again.
OF_CELERY_WITH_LEASES = ("worker_cancel_long_running_tasks_on_connection_loss",)

#: What an application may set itself, and when that is as safe as what we would set. Without an entry here, a value of
#: the application is overridden: connections, say, belong to the deployment.
AS_SAFE: dict[str, Callable[[Any, Settings], bool]] = {
    "accept_content": lambda value, _: set(value) <= {"json", "application/json"},
    "result_accept_content": lambda value, _: set(value) <= {"json", "application/json"},
    "task_serializer": lambda value, _: value == "json",
    "result_serializer": lambda value, _: value == "json",
    "event_serializer": lambda value, _: value == "json",
    "task_acks_late": lambda value, _: bool(value),
    "task_reject_on_worker_lost": lambda value, _: bool(value),
    "task_default_delivery_mode": lambda value, _: value in (2, "persistent"),
    "task_track_started": lambda value, _: True,
    "worker_prefetch_multiplier": lambda value, _: bool(value),
    "worker_max_tasks_per_child": lambda value, _: bool(value),
    "worker_max_memory_per_child": lambda value, _: bool(value),
    "worker_proc_alive_timeout": lambda value, _: bool(value),
    "worker_cancel_long_running_tasks_on_connection_loss": lambda value, _: not value,
    "worker_send_task_events": lambda value, _: True,
    "task_send_sent_event": lambda value, _: True,
    "broker_pool_limit": lambda value, _: bool(value),
    "result_backend": lambda value, _: isinstance(value, str) and re.split("[:+]", value)[0] not in OF_DEPLOYMENT,
    "result_expires": lambda value, _: True,
    "result_chord_expires": lambda value, _: True,
    "result_compression": lambda value, _: True,
    "timezone": lambda value, _: True,
    "enable_utc": lambda value, _: bool(value),
    "beat_sync_every": lambda value, _: True,
    "redbeat_lock_timeout": lambda value, _: bool(value),
    "task_ignore_result": lambda value, _: True,
    "task_queues": lambda value, settings: not queues.undeclared(value, settings),
    "task_routes": lambda value, settings: not queues.misdirected(value, settings),
}


def celery_config(settings: Settings) -> dict[str, Any]:
    """Return all of Celery's own settings that follow from ours."""
    return {
        "accept_content": ["json"],
        "result_accept_content": None,
        "task_serializer": "json",
        "result_serializer": "json",
        "event_serializer": "json",
        "result_compression": None if settings.result_compression == "none" else settings.result_compression,
        "task_acks_late": True,
        "task_reject_on_worker_lost": True,
        "task_track_started": True,
        # The command line's, which names them for each worker. It could not ask for prefork if the application had another pool here.
        "worker_pool": "prefork",
        "worker_concurrency": None,
        "worker_max_memory_per_child": settings.max_memory_per_child and settings.max_memory_per_child * 1024,
        "worker_send_task_events": True,
        "task_send_sent_event": True,
        # A killed beat must not send again what it has sent: by default it notes that every three minutes.
        "beat_sync_every": 1,
        "enable_utc": True,
        **{name: getattr(settings, field) for name, field in FROM_SETTINGS.items()},
        # The worker's own (limits.py): here they would go into every message, and win over those of its worker.
        "task_soft_time_limit": None,
        "task_time_limit": None,
        **broker.celery_config(settings),
        **beat.celery_config(settings),
        **queues.celery_config(settings),
    }


def own_value(app: Celery, name: str) -> Any:
    """Return what the application itself set, or None."""
    value = app.conf[name] if versions.is_set(app, name) else None
    if name == "timezone":
        # Django's TIME_ZONE, too.
        return app.conf.timezone
    if name == "result_expires" and versions.is_set(app, name):
        # Celery writes "never" in both ways.
        return value or 0
    if name == "task_routes" and isinstance(value, tuple) and value and isinstance(value[0], queues.Router):
        return value[0].own
    return value


def with_own(app: Celery, settings: Settings) -> Settings:
    """Return the settings with what the application sets itself in their places, where they were not set and it fits the others."""
    return _with_own(app, settings)[0]


def _with_own(app: Celery, settings: Settings) -> tuple[Settings, dict[str, str]]:
    """Return also why values of the application do not fit, by field."""
    options = own_value(app, "broker_transport_options") or {}
    wanted: dict[str, Any] = {field: own_value(app, name) for name, field in DECISIVE.items()}
    wanted["visibility_timeout"] = options.get("visibility_timeout") if settings.uses_redis_broker else None
    found: dict[str, Any] = {}
    wrong: dict[str, str] = {}
    for field, value in wanted.items():
        if value is not None and field not in settings.given:
            changed: dict[str, Any] = {field: math.ceil(value) if isinstance(value, float) else value}
            try:
                found[field] = getattr(replace(settings, **changed), field)
            except BadSettings as error:
                wrong[field] = str(error)
    # One limit alone: the other one keeps its distance.
    soft, hard = settings.soft_time_limit, settings.time_limit
    alone = (found.keys() | settings.given) & {"soft_time_limit", "time_limit"}
    if alone == {"time_limit"} <= found.keys() and found["time_limit"] <= soft:
        found["soft_time_limit"] = max(1, found["time_limit"] * soft // hard)
    if alone == {"soft_time_limit"} <= found.keys() and found["soft_time_limit"] >= hard:
        found["time_limit"] = found["soft_time_limit"] * hard // soft
    while conflicts := [item for item in replace(settings, **found).conflicts() if item.inputs & found.keys()]:
        for field in conflicts[0].inputs & found.keys():
            wrong[field] = conflicts[0].text
            del found[field]
    return replace(settings, **found), wrong


def apply(app: Celery, settings: Settings) -> list[Choice]:
    """Configure an application, and return what was chosen and by whom.

    A value from the environment wins over one of the application, and that, where it is as safe, over our default.
    """
    folded, wrong = _with_own(app, settings)
    ours = _of_celery(app, folded) | celery_config(folded)
    routes = own_value(app, "task_routes")
    if routes:
        ours["task_routes"] = (queues.Router(folded, routes),)
    choices = [_choice(name, value, own_value(app, name), folded, wrong) for name, value in ours.items()]
    if any(choice.name == "result_backend" and choice.source == "application" for choice in choices):
        choices = [choice for choice in choices if choice.name != "task_ignore_result" or choice.source == "application"]
    versions.put(app, {choice.name: choice.value for choice in choices})
    early_binding.clear_caches(app)
    return choices


def _of_celery(app: Celery, settings: Settings) -> dict[str, Any]:
    """Return the defaults of Celery that an application sets otherwise, and may not."""
    names = OF_CELERY + (OF_CELERY_ON_RABBITMQ if settings.uses_rabbitmq else ())
    names += OF_CELERY_WITH_LEASES if settings.uses_redis_broker and settings.redis_transport == "atomic" else ()
    defaults = {name: DEFAULTS.get(name) for name in names if versions.is_set(app, name)}
    # An application may write False for None.
    return {name: value for name, value in defaults.items() if (app.conf[name] or None) != (value or None)}


def _choice(name: str, value: Any, own: Any, settings: Settings, wrong: dict[str, str]) -> Choice:
    """Return the choice between our value and the application's own; `settings` and `wrong` are those of _with_own."""
    field = SETTING_OF.get(name, "")
    is_set = field in settings.given and not (name == "result_backend" and settings.result_backend_is_default)
    source = "environment" if is_set else "default"
    if name == "broker_transport_options" and own:
        own = {key: item for key, item in own.items() if value.get(key) != item} or None
        return Choice(name, value, source, own, wrong.get("visibility_timeout", "the deployment manages this setting") if own else "")
    if own is not None and name in DECISIVE and not is_set:
        return Choice(name, value, source, own, wrong[field]) if field in wrong else Choice(name, value, "application")
    if own is None or own == value:
        return Choice(name, value, source)
    if name in ("task_queues", "task_routes"):
        # Ours in any case, which the application's are part of where they fit.
        if AS_SAFE[name](own, settings):
            return Choice(name, value, "application" if name == "task_routes" else source)
        odd = queues.undeclared(own, settings) if name == "task_queues" else list(queues.misdirected(own, settings).values())
        return Choice(name, value, source, own, f"not declared in {PREFIX}QUEUES: {', '.join(map(str, odd))}")
    if is_set:
        return Choice(name, value, source, own, f"{PREFIX}{field.upper()} is set")
    if name in AS_SAFE and AS_SAFE[name](own, settings):
        return Choice(name, own, "application")
    if "pickle" in str(own):
        return Choice(name, value, source, own, NO_PICKLE)
    reason = f"it is less safe than {value!r}" if name in AS_SAFE and name != "result_backend" else "the deployment manages this setting"
    return Choice(name, value, source, own, reason)


def tell(choices: list[Choice]) -> None:
    """Log which values of the application are not in force. They are not shown: there may be passwords in them."""
    for choice in choices:
        if choice.reason:
            logger.warning(
                "The application's %s is overridden (`celery-platform config` shows both values): %s", choice.name, choice.reason
            )


def tell_at_start(choices: list[Choice]) -> None:
    """Let workers and beat log it, once they have set up their logs."""
    signals.celeryd_after_setup.connect(lambda **_: tell(choices), weak=False)
    signals.beat_init.connect(lambda **_: tell(choices), weak=False)


def in_force(choices: list[Choice], settings: Settings) -> list[Choice]:
    """Return choices as an operator reads them: with the limits that workers have, and with what follows from the environment.

    `settings` are those with what the application sets itself.
    """
    scheme = settings.broker_url.partition("://")[0]
    unset = {name: getattr(settings, name) for name in (*DECISIVE.values(), "visibility_timeout") if name not in settings.given}
    bare = celery_config(replace(Settings(application=settings.application, broker_url=f"{scheme}://"), **unset))
    shown = []
    for choice in choices:
        name, value, source = choice[:3]
        chosen = value
        if value is None and name in SETTING_OF:
            chosen = getattr(settings, SETTING_OF[name])
        elif name == "task_routes":
            chosen = value[0].shown()
            source = "environment" if source == "default" and settings.routes else source
        elif source == "default" and bare.get(name, value) != value:
            source = "environment"
        shown.append(choice._replace(value=chosen, source=source))
    return shown
