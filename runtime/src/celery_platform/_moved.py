"""Keeps every module and public name of the released versions importable. Using one issues a DeprecationWarning.

The modules have no files. `install` adds an import hook that creates them, and a name's new module is imported only when it is used.
"""

from __future__ import annotations

import sys
import warnings
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

PACKAGE = "celery_platform"

#: For each released module, the names that each current module provides. `old=new` is a name that has changed.
MOVED: dict[str, dict[str, str]] = {
    "alerts": {
        "_observability.alerts": "Watch=AlertHooks install",
        "_observability.webhook": "Alert Alerts=Webhook Group HOUR LONGEST_LINE=MAX_LINE_LENGTH LONGEST_TEXT=MAX_SUMMARY_LENGTH "
        "MOST_IDS=MAX_IDS MOST_LINES=MAX_LINES MOST_WAITING=MAX_PENDING",
    },
    "application": {
        "_bootstrap.diagnostics": "EXTRAS INSTALLED=PACKAGE_DIRECTORIES explain=describe_error explained=exit_on_error hidden=mask_secrets",
        "_bootstrap.discovery": "find",
        "_bootstrap.duplicate_apps": "serve_twins=merge_duplicate_apps",
        "_bootstrap.preload": "check_scheduler load_tasks",
        "_core.constants": "BUILT_IN=BUILT_IN_PREFIXES NO_PICKLE",
        "exceptions": "BadApplication",
    },
    "beat": {
        "_beat.redbeat_config": "LOCK_TIMEOUT RETRY_PERIOD celery_config",
        "_beat.ticks": "TELL_INTERVAL=EVENT_INTERVAL install tell_other_scheduler=warn_if_scheduler_overridden",
    },
    "broker": {
        "_brokers.connections": "Connection SILENCE=UNRESPONSIVE_PERIOD install redis_client redis_clusters",
        "_brokers.options": "CONFIRM_TIMEOUT CONNECT_TIMEOUT HEALTH_CHECK_INTERVAL LOOK_INTERVAL=RECONNECT_BACKOFF RABBITMQ_TIMEOUT "
        "SENTINEL_HEALTH_CHECK_INTERVAL SENTINEL_SOCKET_TIMEOUT SENTINEL_TIMEOUT SOCKET_TIMEOUT "
        "URLS_OF_CELERY=CELERY_URL_VARIABLES celery_config override_environment=clear_url_variables redis_tls "
        "sentinel_options socket_timeout with_password",
    },
    "broker_state": {
        "_brokers.stats": "ANSWER_TIMEOUT=REPLY_TIMEOUT LOOK_TIMEOUT=POLL_TIMEOUT Look=BrokerStats RabbitMQ=RabbitMQPoller "
        "Redis=RedisPoller of=poller_for",
    },
    "chords": {
        "_results.chords": "COUNTS=COUNT_RETRIES REMEMBERED=MARKER_EXPIRY_FACTOR SENDING=MAX_SEND_TIME count_part drop=fail_expired_chord "
        "install keep_counters=extend_counters look_after=maintain_chord",
    },
    "circuits": {
        "_deprecated": "Changes",
        "_deprecated_limits": "CircuitBreaker LocalCircuit SharedCircuit",
        "_resilience.circuit_breaker": "is_no_failure=is_control_flow",
    },
    "cli": {
        "_deprecated": "WIDTH hider",
        "cli.commands.check": "check",
        "cli.commands.config": "config",
        "cli.commands.dead_letters": "UNITS dead_letters list_ purge replay show",
        "cli.commands.exporter": "exporter",
        "cli.commands.generate_key": "generate_key",
        "cli.commands.move_tasks": "move_tasks",
        "cli.commands.round_trip": "Unavailable round_trip",
    },
    "cli.commands.backlog": {"cli.console": "PROGRESS_INTERVAL"},
    "cli.commands.scheduled": {"_operations.revocation": "REPLY_TIMEOUT"},
    "compression": {
        "_serialization.compression": "MOST=MAX_MESSAGE_SIZE MOST_OF_CODEC=MAX_CODEC_MEMORY MOST_RESULT=MAX_RESULT_SIZE "
        "UNPACKERS=DECOMPRESSORS bound_results=limit_result_size install unpack=decompress",
    },
    "configuration": {
        "_bootstrap.configuration": "Choice apply celery_config own_value=application_value with_own=with_application_values",
        "_bootstrap.overrides": "in_force=effective_choices tell=log_overrides tell_at_start=log_overrides_at_start",
        "_bootstrap.setting_rules": "AS_SAFE=CONDITIONS DECISIVE=INTERDEPENDENT FROM_SETTINGS OF_CELERY=RESET_TO_DEFAULT "
        "OF_CELERY_ON_RABBITMQ=RESET_ON_RABBITMQ OF_CELERY_WITH_LEASES=RESET_WITH_LEASES "
        "OF_DEPLOYMENT=DEPLOYMENT_BACKENDS SETTING_OF=SETTING_NAMES",
    },
    "console": {
        "cli.console": "check_choice=validate_selection open_site=open_deployment print_table printable read_arguments read_settings "
        "report shown=format_cell",
    },
    "daylight_saving": {"_beat.daylight_saving": "AHEAD=LOOKAHEAD MINUTE guard_redbeat=patch_redbeat install next_run remaining_estimate"},
    "dead_letter_commands": {"cli.commands.dead_letters": "UNITS dead_letters list_ purge replay show"},
    "dead_letters": {
        "_core.constants": "RETRY_POLICY=RETRY_ONCE",
        "_core.messages": "OF_FORM=MALFORMED_ERRORS storable",
        "_dead_letters.model": "DIGEST DeadLetter EXPIRED FAILED FORM_OF_LETTER=LETTER_SCHEMA FORM_OF_ORIGINAL=ORIGINAL_SCHEMA "
        "HISTORY=HISTORY_HEADERS INVALID Letters NAME Original REASONS REJECTED RUNS_HEADER SINCE_HEADER "
        "TIME_LIMIT UNDECODABLE UNKNOWN_TASK UNREADABLE=UNREADABLE_ERRORS UNREADABLE_LETTER WORKER_LOST "
        "names_of=ids_by_key unreadable=unreadable_letter",
        "_dead_letters.rabbitmq_store": "BROKER_REASONS CONFIRM_TIMEOUT DELIVERY_LIMIT Held RabbitStore",
        "_dead_letters.redis_store": "INDEX MOST_REMOVED=MAX_REMOVED RedisStore",
        "_dead_letters.selection": "store_of=store_for",
        "_dead_letters.store": "Store",
        "_deprecated": "StoreError",
        "_execution.attempts": "RETRY_INTERVAL",
        "_execution.consumer": "CountingConsumer install",
        "_execution.request": "CountedRequest Death=Failure",
    },
    "delays": {
        "_compat.kombu54_delays": "CELERY_DELAYED_DELIVERY_EXCHANGE MAX_LEVEL MAX_NUMBER_OF_BITS_TO_USE "
        "bind_queue_to_native_delayed_delivery_exchange calculate_routing_key "
        "declare_native_delayed_delivery_exchanges_and_queues level_name",
        "_deprecated": "install=install_delays",
    },
    "deliveries": {
        "_execution.attempts": "ANSWER_TIMEOUT=REPLY_TIMEOUT Fate=AttemptState MOST_ENDED=MAX_FINISHED RETRY_INTERVAL "
        "ended=finished_attempts fate_here=local_state fate_of_task=report_state",
        "_execution.consumer": "CountingConsumer install",
        "_execution.request": "CountedRequest Death=Failure TooEarly",
        "_execution.settling": "LONGEST_NAME=MAX_LOGGED_LENGTH",
    },
    "event_metrics": {
        "_exporter.event_metrics": "BUCKETS Events=EventMetrics GRACE LONGEST_NAME=MAX_LABEL_LENGTH MOST_NAMES=MAX_LABELS "
        "Names=LabelLimiter OTHER STATES Task WORKER_FORGOTTEN=WORKER_EXPIRY WORKER_TIMEOUT Worker label",
        "_exporter.receiver": "RETRY_INTERVAL SILENCE=IDLE_TIMEOUT receive",
    },
    "events": {
        "_core.messages": "LARGEST=MAX_CLOCK LONGEST_NAME=MAX_NAME_LENGTH is_number",
        "_observability.event_receivers": "guard_monitor=validate_monitor_events install",
        "_observability.event_validation": "FLAGS=BOOLEAN_FIELDS Kinds=KindLimiter LONGEST_TEXT=MAX_REPR_LENGTH "
        "LONGEST_TRACEBACK=MAX_TRACEBACK_LENGTH MOST=MAX_EVENTS MOST_KINDS=MAX_KINDS "
        "NEEDED=REQUIRED_FIELDS NUMBERS=NUMBER_FIELDS TEXTS=STRING_FIELDS event_of=sanitize_event "
        "read=read_events",
    },
    "exporter": {
        "_brokers.stats": "ANSWER_TIMEOUT=REPLY_TIMEOUT LOOK_TIMEOUT=POLL_TIMEOUT Look=BrokerStats Redis=RedisPoller",
        "_deprecated": "RabbitMQ",
        "_exporter.collector": "Collector",
        "_exporter.event_metrics": "BUCKETS Events=EventMetrics GRACE LONGEST_NAME=MAX_LABEL_LENGTH MOST_NAMES=MAX_LABELS "
        "Names=LabelLimiter OTHER STATES Task WORKER_FORGOTTEN=WORKER_EXPIRY WORKER_TIMEOUT Worker",
        "_exporter.receiver": "RETRY_INTERVAL SILENCE=IDLE_TIMEOUT receive",
        "_exporter.server": "CLIENT_TIMEOUT Handler Server Tls serve",
    },
    "guards": {
        "_brokers.outages": "declare_delays_once wait_for_busy_redis=retry_busy_redis",
        "_brokers.publishing": "Once WAITING=RETRY_OPTIONS declare_delays delay_safely=fix_delayed_delivery give_up=limit_publish_time",
        "_brokers.rabbitmq.channel": "Channel NACK_INTERVAL",
        "_brokers.rabbitmq.transport": "Connection OVERRIDDEN SSLTransport Transport use_transport",
        "_deprecated": "check_queue_names install=install_guards keep_events",
        "_execution.exits": "POOLS=GREEN_PACKAGES fail_on_exit fail_on_memory_error",
        "exceptions": "TaskExited",
    },
    "kombu_redis": {"_compat.kombu_redis": "Channel SentinelChannel SentinelTransport Transport"},
    "leases": {
        "_brokers.errors": "passes=is_transient_write_error",
        "_brokers.redis.leases": "AWAY=UNAVAILABLE_ERRORS GIVE_BACK_TIMEOUT=REQUEUE_TIMEOUT LOOK_INTERVAL=CHECK_INTERVAL Leases "
        "MOST_AT_ONCE=RENEW_BATCH MOST_BACK=REQUEUE_BATCH RENEWALS TELL_INTERVAL=LOG_INTERVAL",
    },
    "limits": {
        "_deprecated": "install=install_limits",
        "_execution.prefork": "LOOKS=EXIT_CHECKS LOOK_INTERVAL=EXIT_CHECK_INTERVAL interrupt_only_tasks see_ends_first=detect_exits_first",
        "_execution.time_limits": "HardLimits",
    },
    "loading": {
        "_bootstrap.monitor": "load_monitor",
        "_bootstrap.producer": "load_producer",
        "_bootstrap.worker": "load_worker",
        "_deprecated": "PARTS install=install_role parts",
    },
    "logs": {
        "_core.masking": "Mask SHORTEST_SECRET=MIN_SECRET_LENGTH URL_PASSWORD masker",
        "_deprecated": "install=install_logs",
        "_observability.logs.formatters": "HARMLESS=CONTROL_CHARACTERS JsonFormatter STANDARD=STANDARD_ATTRIBUTES TextFormatter",
        "_observability.logs.handlers": "File Journal LARGEST_FILE=MAX_FILE_SIZE",
        "_observability.logs.printing": "LONGEST_PART=MAX_PARTIAL_LINE",
        "_observability.logs.records": "EXTRA Record SCHEDULE SHOWS_ARGUMENTS VALUES=ARGUMENT_KEYS task_fields",
        "_observability.stacks": "BELOW_TASK=WORKER_FRAMES STACK_ALL=TOTAL_TIMEOUT STACK_FIRST=FIRST_LINE_TIMEOUT "
        "STACK_NEXT=NEXT_LINE_TIMEOUT STACK_SIGNAL Stacks",
    },
    "lua": {
        "_brokers.redis.lua": "CLAIM COUNT_FAILURE FORGET_FAILURES RELEASE RENEW RESTORE SCHEDULE Script",
        "_deprecated_limits": "ASK_CIRCUIT TAKE_TURN",
    },
    "mailbox": {"_compat.mailbox": "ChangedMailbox change"},
    "masking": {"_core.masking": "Mask SECRET_KEYS SHORTEST_SECRET=MIN_SECRET_LENGTH URL_PASSWORD masker secrets_of without_secrets"},
    "messages": {
        "_core.messages": "FORM=TASK_SCHEMA FORM_OF_BODY=BODY_SCHEMA FORM_OF_LIMITS=LIMITS_SCHEMA FORM_OF_SIGNATURE=SIGNATURE_SCHEMA LIST "
        "MAPPING MOST=MAX_NUMBER MOST_NESTED=MAX_NESTING NUMBER OF_FORM=MALFORMED_ERRORS TEXT "
        "UNREADABLE=UNREADABLE_CONTENT_TYPE check_form=validate_fields check_task=validate_task is_plain",
    },
    "monitor": {"_deprecated": "load=load_monitor"},
    "move": {"_operations.transfer": "PREFETCH SILENCE=IDLE_TIMEOUT bring=transfer"},
    "producer": {
        "_bootstrap.producer": "AfterConfigure HalfRead=PendingSettings PUBLISH_TIMEOUT leave_connections=reset_after_fork "
        "of_producers=with_producer_defaults wait_for_results=retry_result_backend",
        "_deprecated": "become",
    },
    "publishing": {
        "_brokers.publishing": "Once WAITING=RETRY_OPTIONS declare_delays delay_safely=fix_delayed_delivery give_up=limit_publish_time "
        "install",
    },
    "queue_status": {
        "_operations.queue_status": "MOST_READ=PAGE_SIZE QueueStatus REPLY_TIMEOUTS consumers_of "
        "left_tasks=undeclared_queue_tasks read=read_status "
        "waiting_tasks",
        "cli.commands.queues": "queues",
    },
    "queues": {
        "_brokers.routing": "Router addressed=addressed_queue celery_config entrances=publish_exchanges misdirected=undeclared_routes "
        "router=Router undeclared=undeclared_queues",
        "_compat.delayed_delivery": "DELAY=DELAY_PREFIX",
        "_core.constants": "DEAD_LETTERS",
    },
    "rabbitmq_transport": {
        "_brokers.rabbitmq.channel": "ANSWER_TIMEOUT=REPLY_TIMEOUT Channel NACK_INTERVAL",
        "_brokers.rabbitmq.decoding": "RAW_PROPERTIES decode_any_properties decode_properties",
        "_brokers.rabbitmq.transport": "Connection OVERRIDDEN SSLTransport Transport install use_transport",
    },
    "rate_limits": {"_deprecated_limits": "RateLimit SLACK", "_resilience.gates": "UNITS"},
    "redis_transport": {
        "_brokers.errors": "REFUSED_WAIT Unconfirmed",
        "_brokers.redis.consuming": "IDLE_WAIT LEAST_WAIT=MIN_WAIT POLL_AT_START POLL_FOR POLL_INTERVAL",
        "_brokers.redis.control": "Mailbox",
        "_brokers.redis.lua": "CLAIM",
        "_brokers.redis.message": "Message",
        "_brokers.redis.producing": "WAKE_UP_EXPIRES listeners",
        "_brokers.redis.qos": "QoS",
        "_brokers.redis.scheduling": "RELEASE_INTERVAL ReleaseDue release",
        "_brokers.redis.transport": "ALIASES Channel OPTIONS PROVEN=SUPPORTED_KOMBU SentinelChannel SentinelTransport Transport install "
        "is_installed",
        "_core.layout": "RECORD_ROUTE tasks_key times_key wake_key",
        "_core.messages": "UNREADABLE=UNREADABLE_CONTENT_TYPE",
        "_deprecated": "CLAIM_SHA",
    },
    "refusals": {"exceptions": "TooLarge"},
    "remote_control": {
        "_control.authorization": "HARMLESS=MONITOR_COMMANDS MONITORS=MONITOR_NAMESPACE Mailboxes NOT_HARMLESS=UNSAFE_INSPECT_COMMANDS "
        "OF_CELERY=BUILT_IN_COMMANDS install of_monitors=monitor_mailbox refused=refusal_reason",
        "_control.validation": "FORMS=VALIDATORS MOST_IDS=MAX_IDS MOST_PROCESSES=MAX_PROCESSES command_in=parse_command "
        "unfit=argument_problem",
    },
    "replies": {"_control.reply_masking": "install"},
    "resilience": {
        "_brokers.redis.lua": "FAILED=COUNT_FAILURE SUCCEEDED=FORGET_FAILURES",
        "_deprecated": "Changes",
        "_deprecated_limits": "CircuitBreaker HORIZON LOOK=ASK_CIRCUIT LocalCircuit RECOVERY RateLimit SLACK SharedCircuit "
        "Store=SharedState TAKE=TAKE_TURN TIMEOUT protect store_of=shared_state_for",
        "_resilience.circuit_breaker": "is_no_failure=is_control_flow",
        "_resilience.protection": "install protect_tasks",
        "_resilience.gates": "UNITS first_match",
        "_resilience.retries": "CONNECTION_ERRNOS CONNECTION_ERRORS LIBRARY_ERRORS Retries TURN_HEADER is_connection_error retries_of "
        "send_again=republish",
        "exceptions": "PutOff=TaskDeferred",
    },
    "results": {
        "_deprecated": "install=install_results",
        "_results.retries": "RETRIES",
    },
    "revokes": {"_control.revokes": "LONGEST=MAX_ENTRY_LENGTH Revokes=RevokeLog ask_others=fetch_revokes begin=persist_revokes install"},
    "round_trip": {
        "_control.ping": "Answer=PingResult LOOK_INTERVAL=POLL_INTERVAL MOST_AT_ONCE=MAX_BATCH PING PING_INTERVAL install ping_queues "
        "ping_workers",
    },
    "scheduled": {
        "_control.scheduled_tasks": "LATEST=MAX_TIMESTAMP ScheduledTask ScheduledTasks",
        "_operations.revocation": "REPLY_TIMEOUT",
        "cli.commands.scheduled": "cancel list_ run_now scheduled show",
    },
    "serialization": {
        "_deprecated": "BindingConsumer=BindingStep DiscreetConsumer=RedactingStep",
        "_legacy.ciphertext": "UNBOUND",
        "_serialization.encryption": "CONTENT_TYPE NAME install use_serializer",
        "_serialization.keyring": "CHORD DEAD_LETTER GROUP HEADER_SIZE KEY_ID_SIZE Key KeyRing LABEL_SIZE NONCE_SIZE RESULT TASK VERSION "
        "belonging_to=bound_to generate_key",
        "_serialization.redaction": "DiscreetDispatcher=RedactingDispatcher DiscreetNode=RedactingNode IN_EVENTS=EVENT_FIELDS "
        "IN_HEADERS=HEADER_FIELDS IN_REPLIES=REPLY_FIELDS",
        "_serialization.result_binding": "BindingBackend _unpickled=unpickle",
        "settings": "KEY_SIZE",
    },
    "settings": {
        "settings": "in_words=describe_type keys_in=parse_keys",
        "settings.model": "CONTROL_COMMANDS",
        "settings.parsing": "BOOLEANS Unfit=InvalidValue",
        "settings.sources": "FILES",
        "settings.values": "ALLOWED_KEYS Count Priority Rate Seconds Url",
    },
    "shared_store": {
        "_deprecated_limits": "RECOVERY Store=SharedState TIMEOUT store_of=shared_state_for",
        "exceptions": "PutOff=TaskDeferred",
    },
    "stacks": {
        "_observability.stacks": "BELOW_TASK=WORKER_FRAMES STACK_ALL=TOTAL_TIMEOUT STACK_FIRST=FIRST_LINE_TIMEOUT "
        "STACK_NEXT=NEXT_LINE_TIMEOUT STACK_SIGNAL Stacks install log_stacks",
    },
    "stream": {"cli.commands.stream": "LOOKS=POLL_BATCH Sent=SentTask command=stream stream=send_stream"},
    "systemd": {
        "_core.sd_notify": "PATIENCE=SEND_TIMEOUT READY_PATIENCE=READY_TIMEOUT SIGNS_PER_PERIOD=PINGS_PER_PERIOD notify stderr_is_journal "
        "watchdog_interval",
        "_execution.watchdog": "PoolWatch STOP_MARGIN SignsOfLife=Watchdog install",
    },
    "task_events": {
        "_observability.task_events": "Batches=EventBatches GATHERING=BATCH_DELAY install tell_name_and_queue=add_name_and_queue"
    },
    "telemetry": {"_observability.telemetry": "PATIENCE=FLUSH_TIMEOUT PROVIDERS install"},
    "versions": {
        "_compat.backports": "keep_time_limits unsubscribe_later=defer_unsubscribe",
        "_execution.dispatched": "keep_running_tasks",
        "_execution.prefork": "remember_loop=detect_exits_first",
        "_compat.conf": "is_set put",
        "_compat.delayed_delivery": "CELERY_DELAYED_DELIVERY_EXCHANGE MAX_LEVEL MAX_NUMBER_OF_BITS_TO_USE "
        "bind_queue_to_native_delayed_delivery_exchange calculate_routing_key "
        "declare_native_delayed_delivery_exchanges_and_queues level_name",
        "_deprecated": "install=install_backports",
    },
    "worker": {
        "_bootstrap.worker": "load=load_worker",
        "_deprecated": "EXIT_BAD_SETTINGS PARTS=WORKER_PARTS",
    },
}

#: Renamed attributes of classes, by module and class. A name with a dot is in `_deprecated`, because it has no successor.
MOVED_ATTRIBUTES: dict[str, dict[str, str]] = {
    "_brokers.redis.leases": {"Leases": "give_back=requeue keep=start look=renew take=track"},
    "_brokers.redis.qos": {"QoS": "give_back=requeue"},
    "_brokers.redis.scheduling": {"ReleaseDue": "told=logged_at"},
    "_brokers.routing": {"Router": "shown=describe"},
    "_brokers.stats": {"RabbitMQPoller": "look=poll", "RedisPoller": "look=poll"},
    "_control.revokes": {"RevokeLog": "keep=append"},
    "_execution.consumer": {"CountingConsumer": "fate=attempt_state insist=.insist keep=store_then_settle"},
    "_execution.request": {"CountedRequest": "buried=settling death=failure note_end=record_finish"},
    "_execution.watchdog": {"PoolWatch": "trouble=problem"},
    "_exporter.collector": {"Collector": "look=poll_broker"},
    "_exporter.event_metrics": {"EventMetrics": "take=record"},
    "_observability.stacks": {"Stacks": "of=dump offer=register"},
    "_observability.webhook": {"Webhook": "tell=add"},
    "_deprecated_limits": {
        "SharedCircuit": "increment_success_counter=.increment_success_counter opened_at=.OPENED_AT success_counter=.SUCCESS_COUNTER"
    },
    "cli.commands.stream": {"SentTask": "look=refresh"},
}

#: Names in stored results and pickles. They are still written, so they are not deprecated.
STORED = frozenset({"guards.TaskExited", "redis_transport.Unconfirmed", "serialization._unpickled"})
#: Released modules that still have a file, which calls `forward`.
PUBLIC = frozenset({"cli", "cli.commands.backlog", "cli.commands.scheduled", "monitor", "producer", "settings", "worker"})


def install() -> None:
    """Make the released modules importable."""
    sys.meta_path.insert(0, _Finder())
    # Celery looks up the class of a stored exception in sys.modules, and does not import its module.
    for name in STORED:
        import_module(f"{PACKAGE}.{name.partition('.')[0]}")


def forward(module: str) -> None:
    """Make a module that still has a file provide its former names too."""
    # A __getattr__ in the module's source would make mypy accept any misspelt name.
    sys.modules[module].__class__ = _ReleasedModule


def _pairs(names: str) -> dict[str, str]:
    return {name.partition("=")[0]: name.rpartition("=")[2] for name in names.split()}


class _ReleasedModule(ModuleType):
    def __getattr__(self, name: str) -> Any:
        if found := self.__locate(name):
            return getattr(*found)
        raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")

    def __setattr__(self, name: str, value: object) -> None:
        # A program may tune a constant, which the code now reads from its new module.
        if found := self.__locate(name):
            vars(self).setdefault("_originals", {}).setdefault(name, getattr(*found))
            setattr(*found, value)
        else:
            super().__setattr__(name, value)

    def __delattr__(self, name: str) -> None:
        # This is how unittest.mock and pytest undo an assignment to a name that the module itself does not have.
        if name in vars(self).get("_originals", ()) and (found := self.__locate(name)):
            setattr(*found, vars(self)["_originals"].pop(name))
        else:
            super().__delattr__(name)

    def __locate(self, name: str) -> tuple[ModuleType, str] | None:
        old = self.__name__.removeprefix(f"{PACKAGE}.")
        for module, names in MOVED.get(old, {}).items():
            if new := _pairs(names).get(name):
                if f"{old}.{name}" not in STORED:
                    advice = "" if module.startswith("_deprecated") else f" It has moved to {PACKAGE}.{module}.{new}."
                    warnings.warn(f"{self.__name__}.{name} is deprecated.{advice}", DeprecationWarning, stacklevel=3)
                return _import_with_attributes(module), new
        return None


def _import_with_attributes(name: str) -> ModuleType:
    module = import_module(f"{PACKAGE}.{name}")
    # For all loaded modules, because a function of one module can return an object of another.
    for owner, classes in MOVED_ATTRIBUTES.items():
        for class_name, names in classes.items():
            kind = getattr(sys.modules.get(f"{PACKAGE}.{owner}"), class_name, None)
            for old, new in _pairs(names).items():
                if kind is not None and old not in vars(kind):
                    setattr(kind, old, _Alias(old, new))
    return module


class _Alias:
    def __init__(self, old: str, new: str) -> None:
        self.old, self.new = old, new

    def __get__(self, instance: object, owner: type) -> Any:
        if not self.new.startswith("."):
            return getattr(owner if instance is None else instance, self.new)
        value = getattr(import_module(f"{PACKAGE}._deprecated"), self.new[1:])
        return vars(instance).get(self.old, value.__get__(instance) if callable(value) else value) if instance else value

    def __set__(self, instance: object, value: object) -> None:
        vars(instance)[self.old if self.new.startswith(".") else self.new] = value


class _Finder:
    """Finds and creates the released modules that have no file. It comes first, so that files left by an upgrade are ignored."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, module = name.rpartition(".")
        loader: Any = self
        return ModuleSpec(name, loader) if package == PACKAGE and module in MOVED.keys() - PUBLIC else None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _ReleasedModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        moved = MOVED[module.__name__.rpartition(".")[2]].values()
        vars(module)["__all__"] = [name for names in moved for name in _pairs(names) if not name.startswith("_")]
