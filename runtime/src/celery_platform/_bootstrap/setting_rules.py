"""DOCSTRING."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from celery_platform.settings import Settings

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
INTERDEPENDENT: dict[str, str] = {
    "task_soft_time_limit": "soft_time_limit",
    "task_time_limit": "time_limit",
    "task_default_queue": "default_queue",
}
#: All that are in force as they are in the environment, if they are there.
SETTING_NAMES: dict[str, str] = {
    **FROM_SETTINGS,
    **INTERDEPENDENT,
    "broker_url": "broker_url",
    "broker_pool_limit": "pool_limit",
    "result_backend": "result_backend",
    "result_compression": "result_compression",
    "task_publish_retry_policy": "publish_timeout",
    "task_queues": "queues",
    "worker_max_memory_per_child": "max_memory_per_child",
}

#: Results of an application that are kept here are not kept by a service of the deployment's.
DEPLOYMENT_BACKENDS = frozenset({"redis", "rediss", "sentinel", "amqp", "amqps", "rpc", "cache", "memory", "disabled"})

#: Settings of Celery that stay at their defaults unless we set them, whatever an application sets. By one of its own, it
#: would reach another broker or log in otherwise, or use names that its login there is not allowed.
RESET_TO_DEFAULT = (
    *("broker_read_url", "broker_write_url", "broker_transport", "broker_use_ssl", "broker_login_method"),
    *("broker_user", "broker_password", "broker_port", "broker_vhost"),
    *("redis_backend_use_ssl", "redis_backend_credential_provider", "redis_username", "redis_password", "redis_port"),
    *("control_exchange", "event_exchange", "event_queue_prefix"),
)
#: The same where the broker is RabbitMQ: for its quorum queues, and where all durable ones are declared already.
RESET_ON_RABBITMQ = (
    *("task_queue_max_priority", "broker_native_delayed_delivery_queue_type", "worker_detect_quorum_queues"),
    *("control_queue_durable", "event_queue_durable"),
)
#: The same where the broker is Redis and its transport ours: the task that Celery kills when the connection is lost has a lease that is
#: renewed, and nobody would run it again.
RESET_WITH_LEASES = ("worker_cancel_long_running_tasks_on_connection_loss",)

#: Settings that follow from the deployment's broker and monitoring. The application's value of any other setting holds.
MANAGED = frozenset(
    (
        *RESET_TO_DEFAULT,
        *RESET_ON_RABBITMQ,
        *RESET_WITH_LEASES,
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
CONDITIONS: dict[str, Callable[[Any, Settings], bool]] = {
    # Without a lock, each beat would send every task.
    "redbeat_lock_timeout": lambda value, _: bool(value),
    "result_backend": lambda value, _: not isinstance(value, str) or re.split("[:+]", value)[0] not in DEPLOYMENT_BACKENDS,
}
OVERRIDDEN = "the deployment manages this setting"
