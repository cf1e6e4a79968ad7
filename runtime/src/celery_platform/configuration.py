"""Puts the settings into an application, beside what the application sets itself."""

from __future__ import annotations

import logging
import math
import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from celery import Celery, signals
from celery.app.defaults import DEFAULTS

from celery_platform import beat, broker, early_binding, queues, versions
from celery_platform.application import NO_PICKLE
from celery_platform.exchanges import Topology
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
    #: What to change if the application behaves differently without its value; `check` fails then.
    fix: str = ""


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
    "task_publish_retry_policy": "publish_timeout",
    "task_queues": "queues",
    "worker_max_memory_per_child": "max_memory_per_child",
}

#: Results of an application that are kept here are not kept by a service of the deployment's.
OF_DEPLOYMENT = frozenset({"redis", "rediss", "sentinel", "amqp", "amqps", "rpc", "cache", "memory", "disabled"})

#: Settings of Celery that stay at their defaults unless we set them, whatever an application sets. By one of its own, it
#: would reach another broker or log in otherwise, or use names that its login there is not allowed.
OF_CELERY = (
    *("broker_read_url", "broker_write_url", "broker_transport", "broker_use_ssl", "broker_login_method"),
    *("broker_user", "broker_password", "broker_port", "broker_vhost"),
    *("redis_backend_use_ssl", "redis_backend_credential_provider", "redis_username", "redis_password", "redis_port"),
    *("control_exchange", "event_exchange", "event_queue_prefix"),
)
#: The same where the broker is RabbitMQ: for its quorum queues, and where all durable ones are declared already.
OF_CELERY_ON_RABBITMQ = (
    *("task_queue_max_priority", "broker_native_delayed_delivery_queue_type", "worker_detect_quorum_queues"),
    *("control_queue_durable", "event_queue_durable"),
)
#: The same where the broker is Redis and its transport ours: the task that Celery kills when the connection is lost has a lease that is
#: renewed, and nobody would run it again.
OF_CELERY_WITH_LEASES = ("worker_cancel_long_running_tasks_on_connection_loss",)

#: Settings that follow from the deployment's broker and monitoring. The application's value of any other setting holds.
MANAGED = frozenset(
    (
        *OF_CELERY,
        *OF_CELERY_ON_RABBITMQ,
        *OF_CELERY_WITH_LEASES,
        *("broker_url", "event_serializer", "worker_direct", "worker_enable_prefetch_count_reduction"),
        *("task_create_missing_queues", "task_default_queue_type"),
        *("redbeat_redis_url", "redbeat_redis_options", "redbeat_redis_use_ssl", "redbeat_key_prefix", "redbeat_lock_key"),
    )
)
#: The same for keys of `broker_transport_options` and `result_backend_transport_options`.
MANAGED_OPTIONS = frozenset(
    (
        *("global_keyprefix", "sep", "master_name", "sentinel_kwargs", "visibility_timeout", "ack_emulation"),
        *("unacked_key", "unacked_index_key", "unacked_mutex_key", "fanout_prefix", "fanout_patterns", "credential_provider"),
        *("confirm_replicas", "confirm_timeout", "lease", "schedules", "confirm_publish", "declare", "entrances", "previous_password"),
    )
)
#: The fix for each managed setting without which tasks behave differently.
FIXES = {
    "task_queue_max_priority": "Quorum queues have no such priorities. Use a separate queue for urgent tasks",
    "worker_direct": "Workers may not declare queues in this RabbitMQ. Add a queue for each worker to celery_app_queues instead",
}
SERIALIZERS = ("accept_content", "result_accept_content", "task_serializer", "result_serializer")
#: Settings for which None is Celery's way to say "not set". For any other setting it is a choice, such as "no limit".
NONE_IS_UNSET = frozenset((*MANAGED, *SERIALIZERS, "result_backend", "timezone", "task_default_queue"))

#: Settings whose value in the application holds only under a condition.
AS_SAFE: dict[str, Callable[[Any, Settings], bool]] = {
    # Without a lock, each beat would send every task.
    "redbeat_lock_timeout": lambda value, _: bool(value),
    "result_backend": lambda value, _: not isinstance(value, str) or re.split("[:+]", value)[0] not in OF_DEPLOYMENT,
}
OVERRIDDEN = "the deployment manages this setting"

_choices: WeakKeyDictionary[Celery, list[Choice]] = WeakKeyDictionary()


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
    if name in ("task_routes", "task_queues") and (router := queues.router_of(app)):
        # The application is configured for the second time.
        return router.own if name == "task_routes" else router.topology.given
    return value


def _is_chosen(app: Celery, name: str) -> bool:
    return own_value(app, name) is not None or (name not in NONE_IS_UNSET and versions.is_set(app, name))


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
        if value and field not in settings.given:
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
    holding = [name for name in (*DECISIVE, "task_track_started") if DECISIVE.get(name) not in settings.given | wrong.keys()]
    return replace(settings, **found, own={name: app.conf[name] for name in holding if _is_chosen(app, name)}), wrong


def apply(app: Celery, settings: Settings) -> list[Choice]:
    """Configure an application, and return what was chosen and by whom.

    A value from the environment wins over one of the application, and that over our default.
    """
    folded, wrong = _with_own(app, settings)
    ours = _of_celery(app, folded) | celery_config(folded)
    if not own_value(app, "timezone") and own_value(app, "enable_utc") is False and "timezone" not in settings.given:
        # Celery uses the host's time zone then.
        ours["timezone"] = None
    routing = _routing(app, folded, ours)
    choices = [routing.get(name) or _choice(app, name, value, folded, wrong) for name, value in ours.items()]
    if any(choice.name == "result_backend" and choice.source == "application" for choice in choices):
        choices = [choice for choice in choices if choice.name != "task_ignore_result" or choice.source == "application"]
    # A limit that is set to None would look like the application's choice if it is configured again.
    unset = [name for name in DECISIVE if ours[name] is None and not versions.is_set(app, name)]
    versions.put(app, {choice.name: choice.value for choice in choices if choice.name not in unset})
    early_binding.clear_caches(app)
    _choices[app] = choices
    return choices


def choices_of(app: Celery) -> list[Choice]:
    """Return the result of the latest `apply` for an application."""
    return _choices.get(app, [])


def _routing(app: Celery, settings: Settings, ours: dict[str, Any]) -> dict[str, Choice]:
    """Return the choices for queues and routes. The deployment's router applies those of the application."""
    own_routes, own_queues = own_value(app, "task_routes"), own_value(app, "task_queues")
    exchange = own_value(app, "task_default_exchange"), own_value(app, "task_default_exchange_type")
    topology = Topology(own_queues, own_value(app, "task_default_queue"), exchange, own_value(app, "task_default_routing_key"))
    router = queues.Router(settings, own_routes, getattr(queues.router_of(app), "topology", topology))
    routes = Choice("task_routes", (router,), "application" if own_routes else "default")
    if missing := sorted(set(queues.misdirected(own_routes, settings).values()) - router.topology.broadcasts.keys()):
        routes = Choice(
            "task_routes", (router,), "default", own_routes, f"not declared in {PREFIX}QUEUES: {', '.join(missing)}", queues.DECLARE
        )
    declared = Choice("task_queues", ours["task_queues"], "environment" if "queues" in settings.given else "default")
    if problems := list(queues.unsupported(router.topology, settings)):
        reasons, fixes = zip(*problems, strict=True)
        declared = declared._replace(overridden=own_queues, reason="; ".join(reasons), fix=". ".join(dict.fromkeys(fixes)))
    name = "task_default_exchange_type"
    return {"task_routes": routes, "task_queues": declared, name: Choice(name, ours.get(name), "default")}


def _of_celery(app: Celery, settings: Settings) -> dict[str, Any]:
    """Return the defaults of Celery that an application sets otherwise, and may not."""
    names: tuple[str, ...] = OF_CELERY + (OF_CELERY_ON_RABBITMQ if settings.uses_rabbitmq else ())
    names += OF_CELERY_WITH_LEASES if settings.uses_redis_broker and settings.redis_transport == "atomic" else ()
    names += () if queues.has_direct_queues(settings) else ("worker_direct",)
    defaults = {name: DEFAULTS.get(name) for name in names if versions.is_set(app, name)}
    # An application may write False for None.
    return {name: value for name, value in defaults.items() if (app.conf[name] or None) != (value or None)}


def _choice(app: Celery, name: str, value: Any, settings: Settings, wrong: dict[str, str]) -> Choice:
    """Return the choice between our value and the application's own; `settings` and `wrong` are those of _with_own."""
    field, own = SETTING_OF.get(name, ""), own_value(app, name)
    is_set = field in settings.given and not (name == "result_backend" and settings.result_backend_is_default)
    default = Choice(name, value, "environment" if is_set else "default")
    if not _is_chosen(app, name) or (own == value and name not in DECISIVE):
        return default
    if name in SERIALIZERS:
        return _serializer(default, own, settings)
    if name.endswith("_transport_options"):
        return _transport_options(default, own or {}, wrong)
    if is_set:
        is_same = name in DECISIVE and own == getattr(settings, field)
        return default if is_same else default._replace(overridden=own, reason=f"{PREFIX}{field.upper()} is set")
    if field in wrong:
        # Tasks without a route run in any default queue.
        return default._replace(overridden=own, reason=wrong[field], fix="" if field == "default_queue" else "Correct the time limits")
    if name in MANAGED or (name in AS_SAFE and not AS_SAFE[name](own, settings)):
        loses_results = name == "result_backend" and not value and own != "disabled"
        return default._replace(
            overridden=own, reason=OVERRIDDEN, fix="Set celery_app_result_backend" if loses_results else FIXES.get(name, "")
        )
    return Choice(name, own, "application")


def names_pickle(value: Any) -> bool:
    """Return whether a serializer, or a list of accepted content, includes pickle."""
    return bool({"pickle", "application/x-python-serialize"} & set([value] if isinstance(value, str) else value or ()))


def _serializer(default: Choice, own: Any, settings: Settings) -> Choice:
    is_list = default.name.endswith("accept_content")
    value = own
    if is_list:
        # Waiting tasks and dead letters of earlier deploys, and this package's own tasks, are JSON.
        value = ["json", *(item for item in own if item not in ("json", "application/json") and not names_pickle(item))]
    if settings.encryption_keys is not None and value not in ("json", ["json"]):
        return default._replace(overridden=own, reason="encryption supports only JSON", fix="" if is_list else "Use json")
    if not names_pickle(own):
        return Choice(default.name, value, "application")
    # An application that only accepts pickle does not depend on it.
    return default._replace(value=value if is_list else "json", overridden=own, reason=NO_PICKLE, fix="" if is_list else "Use json")


def _transport_options(default: Choice, own: dict[str, Any], wrong: dict[str, str]) -> Choice:
    kept = {key: item for key, item in own.items() if key not in MANAGED_OPTIONS}
    # Only a Redis broker has a visibility timeout, and _with_own has taken it over if it fits.
    ignored = {"visibility_timeout"} if "lease" not in default.value else set()
    lost = {key: item for key, item in own.items() if key not in kept.keys() | ignored and default.value.get(key) != item}
    choice = Choice(default.name, default.value | kept, "application" if kept else default.source)
    return choice._replace(overridden=lost, reason=wrong.get("visibility_timeout", f"{OVERRIDDEN} ({', '.join(lost)})")) if lost else choice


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
        if name == "task_soft_time_limit" and source == "default" and "task_time_limit" in settings.own:
            chosen = None
        elif value is None and name in SETTING_OF and source != "application":
            chosen = getattr(settings, SETTING_OF[name])
        elif name == "task_routes":
            chosen = value[0].shown()
            source = "environment" if source == "default" and settings.routes else source
        elif source == "default" and bare.get(name, value) != value:
            source = "environment"
        shown.append(choice._replace(value=chosen, source=source))
    return shown
