"""The settings of a service: `CELERY_PLATFORM_*` from the environment, secrets from systemd credentials."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import difflib
import json
import os
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin, get_type_hints
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo, available_timezones

PREFIX = "CELERY_PLATFORM_"
MASK = "********"
#: Bytes of a key for AES-256.
KEY_SIZE = 32
ALLOWED_KEYS = f"one key per line, each {KEY_SIZE} bytes in base64url, as printed by `celery-platform generate-key`"
#: What stands for yes and no, in any case.
BOOLEANS = {"true": True, "yes": True, "on": True, "1": True, "false": False, "no": False, "off": False, "0": False}
#: All but `election`, whose winner runs a task that the command names, and `pool_restart`, which loads modules that it names.
CONTROL_COMMANDS = (
    *("revoke", "revoke_by_stamped_headers", "terminate", "rate_limit", "time_limit", "shutdown"),
    *("enable_events", "disable_events", "heartbeat", "add_consumer", "cancel_consumer"),
    *("pool_grow", "pool_shrink", "autoscale"),
)


class BadSettings(Exception):
    """Settings that cannot be worked with. Its text names each variable, its value and what is allowed."""


class Conflict(NamedTuple):
    """What is wrong with a few settings together: their names, and a text as that of BadSettings."""

    inputs: set[str]
    text: str


class SecretStr:
    """A text that is shown only to who asks for it by `get_secret_value()`."""

    def __init__(self, text: str) -> None:
        self._text = text

    def get_secret_value(self) -> str:
        """Return the text."""
        return self._text

    def __repr__(self) -> str:
        """Return asterisks."""
        return f"SecretStr({MASK!r})"

    __str__ = __repr__

    def __eq__(self, other: object) -> bool:
        """Tell whether both hold the same text."""
        return isinstance(other, SecretStr) and other._text == self._text

    def __hash__(self) -> int:
        """Return the text's hash."""
        return hash(self._text)


@dataclass(frozen=True)
class Between:
    """Whole numbers from `least` to `most`, counted in `unit`."""

    least: int
    most: int | None = None
    unit: str = ""

    def __call__(self, value: int) -> None:
        """Raise ValueError for others."""
        if value < self.least or (self.most is not None and value > self.most):
            raise ValueError(str(self))

    def __str__(self) -> str:
        """Return what is allowed: `1 or more seconds`."""
        return f"{self.least} {'or more' if self.most is None else f'to {self.most}'} {self.unit}".rstrip()


def _rate(text: str) -> None:
    if not re.fullmatch(r"[1-9][0-9]*/[smh]", text):
        raise ValueError("a rate per second, minute or hour, such as 10/s, 10/m or 10/h")


def _queue_name(name: str) -> None:
    if not re.fullmatch(r"[A-Za-z0-9_.-]+", name):
        raise ValueError("letters, digits, _ . and -")


def _no_password(value: str) -> None:
    for url in value.split(";"):
        login, at, _ = url.partition("://")[2].partition("@")
        if at and ":" in login:
            raise ValueError("a URL without a password (supply the password as a credential)")


def _hosts_and_ports(value: str) -> None:
    for url in value.split(";"):
        try:
            parts = urlsplit(url)
            _ = parts.port
        except ValueError:
            raise ValueError("a URL with hosts as name:port or address:port, and IPv6 addresses in brackets, such as [::1]:6379") from None
        if parts.scheme in ("redis", "rediss", "sentinel") and not re.fullmatch(r"/?|/[0-9]+", parts.path):
            raise ValueError("a URL that ends with a Redis database number, such as redis://host:6379/0")


def _known_broker(value: str) -> None:
    schemes = {url.partition("://")[0] for url in value.split(";")}
    if len(schemes) != 1 or not schemes <= {"redis", "rediss", "sentinel", "amqp", "amqps", "memory"}:
        raise ValueError("a redis://, rediss://, sentinel://, amqp:// or amqps:// URL, with the same scheme for all hosts")


def _time_zone(name: str) -> None:
    try:
        ZoneInfo(name)
    except (LookupError, OSError, ValueError):
        # Where there are none at all, the settings are judged for another machine.
        if available_timezones():
            raise ValueError("a time zone name, such as Europe/Berlin") from None


def _webhook(value: SecretStr) -> None:
    parts = urlsplit(value.get_secret_value())
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError("an http:// or https:// URL")


def _keys(value: SecretStr) -> None:
    keys_in(value.get_secret_value())


#: What a value is, and after that what it must keep to.
Count = Annotated[int, Between(1)]
Seconds = Annotated[int, Between(1, unit="seconds")]
Priority = Annotated[int, Between(0, 9)]
Rate = Annotated[str, _rate]
Url = Annotated[str, _no_password, _hosts_and_ports]


@dataclass(frozen=True)
class QueueSetting:
    """A queue: its name, and the priority of messages that are sent to it without one."""

    name: Annotated[str, _queue_name]
    priority: Priority | None = None


@dataclass(frozen=True)
class Route:
    """Where a task goes: a queue, a priority, or both."""

    queue: str | None = None
    priority: Priority | None = None


@dataclass(frozen=True)
class Breaker:
    """When a circuit breaker opens: failures in a row. And for how many seconds, until one task is tried."""

    failures: Count = 5
    reset: Seconds = 60


@dataclass(frozen=True, kw_only=True)
class Settings:
    """What a service is told. Values may be as the environment has them: "900", or a queue's name.

    The text below each setting is what users read of it: the table in README.md is made of it.

    Raises:
        BadSettings: if a value does not fit. Whether they fit together is told by `load_settings`.
    """

    application: str
    """The Celery application, in the form that `celery -A` accepts."""

    # --- Broker and result backend. Secrets are credentials of the same names, never environment variables. ---
    broker_url: Annotated[Url, _known_broker]
    """Broker URL without a password. Separate several URLs with `;`. The schemes are `redis`, `rediss`, `sentinel`, `amqp` and `amqps`."""
    broker_password: SecretStr | None = None
    """Password for the broker."""
    broker_previous_password: SecretStr | None = None
    """Previous broker password during a rotation.

    RabbitMQ accepts one password per user, so this password is tried if the new password is refused.
    """
    result_backend: Url | None = None
    """Result backend URL without a password. If unset, results are not stored."""
    result_backend_password: SecretStr | None = None
    """Password for the result backend."""
    result_backend_is_default: bool = False
    """Whether `result_backend` is only a fallback. If true, the application's own backend, such as django-db, takes precedence."""
    sentinel_master: str = "celery"
    """Name under which Sentinel monitors the master."""
    sentinel_user: str | None = None
    """User name for logging in to Sentinel. If unset, the `default` user is used."""
    sentinel_password: SecretStr | None = None
    """Password for logging in to Sentinel."""
    tls_ca_file: Path | None = None
    """CA bundle that verifies the certificates of the broker and the result backend. Defaults to the system CAs."""
    tls_cert_file: Path | None = None
    """Client certificate that the service presents to the broker and the result backend."""
    tls_key_file: Path | None = None
    """Private key of the client certificate."""
    tls_server_name: str | None = None
    """Name to verify in the certificate of every RabbitMQ node. If unset, each node's host name is verified."""
    key_prefix: str = ""
    """Prefix for all Redis keys and channels."""
    pool_limit: Count = 10
    """Maximum number of broker connections in each process's connection pool."""
    publish_timeout: Annotated[int, Between(0, unit="seconds")] = 60
    """Seconds to keep retrying a failed publish. Must be longer than a broker failover. For producers, the default is 10."""
    redis_transport: Literal["atomic", "kombu"] = "atomic"
    """Transport for a Redis broker. `atomic` loses no messages when a worker is killed.

    `kombu` selects kombu's standard transport, for kombu versions that `atomic` has not been tested with.
    """
    confirm_replicas: Annotated[int, Between(0)] = 0
    """Number of Redis replicas that must confirm a task before the publish returns. Requires the `atomic` transport."""
    confirm_timeout: Annotated[int, Between(1, 8, "seconds")] = 3
    """Seconds to wait for the replicas to confirm a task before the publish is retried."""

    # --- Queues ---
    default_queue: str = "default"
    """Queue for tasks that match no route."""
    queues: list[QueueSetting] = field(default_factory=lambda: [QueueSetting("default")])
    """All queues of the application. Each entry is a name or `{name, priority}`."""
    routes: dict[str, Route] = field(default_factory=dict)
    """Maps task names or glob patterns to a queue and a priority. The first match wins."""
    declare_queues: bool = True
    """Whether to declare the queues. If false, they must already exist in RabbitMQ, and users need no permission to declare them."""

    # --- Tasks ---
    soft_time_limit: Seconds = 600
    """Seconds until `SoftTimeLimitExceeded` is raised in a task.

    The limit includes storing the result, which can take about 10 seconds during a Redis failover.
    """
    time_limit: Seconds = 900
    """Seconds until the process that runs a task is killed."""
    lease: Annotated[int, Between(1, 600, "seconds")] = 15
    """Seconds until Redis redelivers a dead worker's unacknowledged tasks.

    A live worker renews its lease, however long its tasks run.
    """
    visibility_timeout: Seconds = 3600
    """Seconds until Redis redelivers an unacknowledged task with kombu's transport. Must exceed the longest task and countdown.

    All workers of a broker must use the same value.
    """
    max_runs: Count = 3
    """Maximum number of times that a task runs if it kills its worker process every time.

    RabbitMQ also counts a prefetched task that a stopping worker returns. If you set this to 1, leave `prefetch_multiplier` at 1.
    """
    prefetch_multiplier: Count = 1
    """Number of tasks that a worker prefetches for each of its processes."""
    max_tasks_per_child: Count = 1000
    """Number of tasks that a pool process runs before it is replaced."""
    child_start_timeout: Seconds = 120
    """Seconds that a pool process has to start, including the application's `worker_process_init` handlers.

    A slower process is killed and replaced. If none of its processes start, the worker is restarted.
    """
    max_memory_per_child: Annotated[int, Between(1, unit="MiB")] | None = None
    """Memory limit for a pool process. A process that exceeds it is replaced after its current task. There is no limit by default."""
    timezone: Annotated[str, _time_zone] = "UTC"
    """Time zone for schedules and naive datetimes, such as `Europe/Berlin`."""

    # --- Resilience: by task name, globs allowed ---
    retry_tasks: list[str] = field(default_factory=list)
    """Names or glob patterns of tasks that are retried automatically after a connection error.

    This covers errors from Python's network functions, Redis, the broker, requests, urllib3, httpx, psycopg and Django's database backends.
    Tasks that set `autoretry_for` are not affected.
    """
    retry_max: Count = 5
    """Maximum number of automatic retries for a task that does not set `max_retries`."""
    retry_backoff: Seconds = 1
    """Delay before the first automatic retry. It doubles with each retry; jitter shortens it by up to 50%."""
    retry_backoff_max: Seconds = 300
    """Maximum delay between automatic retries."""
    breakers: dict[str, Breaker] = field(default_factory=dict)
    """Circuit breakers, as `{task name pattern: {failures: 5, reset: 60}}`. The first match wins, and matching tasks share one circuit.

    After `failures` consecutive failures, matching tasks are deferred. After `reset` seconds, one task runs as a trial. All workers share
    the circuit if the broker or the result backend is Redis.
    """
    rate_limits: dict[str, Rate] = field(default_factory=dict)
    """Rate limits across all workers, as `{task name pattern: rate}`, where a rate is written as `10/s`, `10/m` or `10/h`.

    The first match wins, and matching tasks share one limit. Tasks over the limit are deferred. If neither the broker nor the result
    backend is Redis, the limit applies to each worker separately.
    """

    # --- Differences from plain Celery ---
    accept_overrides: list[str] = field(default_factory=list)
    """Celery settings, such as `task_routes`, that the deployment may override even though the application then behaves differently.

    `celery-platform check` warns about these settings instead of failing.
    """

    # --- Remote control ---
    control_commands: list[str] = field(default_factory=lambda: [*CONTROL_COMMANDS])
    """Built-in control commands that workers accept from the application's processes, including `celery-exec`.

    The default omits `election` and `pool_restart`, because they run code that the sender names. The application's custom commands are
    always accepted.
    """
    monitor_commands: list[str] = field(default_factory=list)
    """Control commands that workers also accept from monitoring, for Flower's buttons. Inspect commands are always accepted."""
    gossip: bool = False
    """Whether workers subscribe to each other's events (Celery's gossip). Enable it if the application needs to track other workers."""

    # --- Results ---
    result_expires: Seconds = 86400
    """How long task results are kept."""
    chord_expires: Seconds = 2592000
    """How long a chord waits for its next header task to finish.

    After this time the chord's body fails. Before Celery 5.7, the body never runs and no error is reported. With a database backend
    (django-db), the body also never runs once the header's results are older than `result_expires`.
    """
    result_compression: Literal["none", "gzip", "bzip2"] = "none"
    """Compression method for task results."""

    # --- Encryption of bodies and results ---
    encryption: Literal["off", "migrate", "on"] = "off"
    """Whether task bodies and results are encrypted with `encryption_keys`.

    `migrate` encrypts new data, but still accepts plain text and the format of earlier releases, which is not bound to its task.
    """
    encryption_keys: Annotated[SecretStr, _keys] | None = None
    """Keys from `celery-platform generate-key`, one per line. The first key encrypts, and all keys can decrypt."""

    # --- Logs ---
    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL"] = "INFO"
    """Minimum severity of logged messages."""
    log_format: Literal["text", "json"] = "text"
    """Log format: plain text, or one JSON object per line."""
    log_arguments: bool = False
    """Whether logs and events include task arguments and results."""
    secret_variables: list[str] = field(default_factory=list)
    """Names of environment variables that contain application secrets. Their values are masked in the same way as credentials."""

    # --- Dead letters ---
    dead_letters: bool = True
    """Whether permanently failed tasks are stored for inspection and replay."""
    dead_letters_expire: Seconds = 7776000
    """How long dead letters are kept. The default is 90 days."""
    dead_letters_max: Count = 10000
    """Maximum number of dead letters. Beyond this limit the oldest are deleted, so that they cannot fill the broker.

    RabbitMQ needs a `max-length` policy on the `dead-letters` queue, which the rabbitmq role sets.
    """

    # --- Alerts ---
    alert_webhook: Annotated[SecretStr, _webhook] | None = None
    """URL of a Slack-compatible webhook that receives alerts. If unset, no alerts are sent."""
    alert_interval: Seconds = 30
    """How long alerts are collected before they are sent together in one message."""
    alert_timeout: Seconds = 5
    """Timeout for posting a message to `alert_webhook`."""
    alert_rate: Count = 30
    """Maximum number of alert messages per hour."""

    #: Names of the settings that were set; the others have their defaults.
    given: frozenset[str] = frozenset()
    #: The application's own time limits and `task_track_started`, by Celery's names, unless overridden.
    own: Mapping[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        """Make each value one of its field's type."""
        wrong: list[Unfit] = []
        for name, kind in FIELDS.items():
            object.__setattr__(self, name, _read(kind, getattr(self, name), (name,), wrong))
        if wrong:
            raise BadSettings("\n".join(map(_told, wrong)))

    def conflicts(self) -> Iterator[Conflict]:
        """Yield what is wrong with values that are right each by itself."""
        names = [queue.name for queue in self.queues]
        known = f"a queue in {PREFIX}QUEUES ({', '.join(names)})"
        if not self.soft_time_limit < self.time_limit:
            told = f"{PREFIX}SOFT_TIME_LIMIT is {self.soft_time_limit}; allowed: less than {PREFIX}TIME_LIMIT ({self.time_limit})"
            yield Conflict({"soft_time_limit", "time_limit"}, told)
        if self.retry_backoff > self.retry_backoff_max:
            told = f"{PREFIX}RETRY_BACKOFF is {self.retry_backoff}; allowed: at most {PREFIX}RETRY_BACKOFF_MAX ({self.retry_backoff_max})"
            yield Conflict({"retry_backoff", "retry_backoff_max"}, told)
        if len(set(names)) != len(names):
            yield Conflict({"queues"}, f"{PREFIX}QUEUES is {names}; allowed: unique queue names")
        if self.default_queue not in names:
            yield Conflict({"default_queue", "queues"}, f"{PREFIX}DEFAULT_QUEUE is {self.default_queue}; allowed: {known}")
        for pattern, route in self.routes.items():
            if route.queue is not None and route.queue not in names:
                yield Conflict({"routes", "queues"}, f"{PREFIX}ROUTES sends {pattern} to {route.queue}; allowed: {known}")
        if self.encryption != "off" and self.encryption_keys is None:
            told = f"{PREFIX}ENCRYPTION is {self.encryption}; allowed: off, unless there is a credential encryption_keys"
            yield Conflict({"encryption", "encryption_keys"}, told)
        if (self.tls_cert_file is None) != (self.tls_key_file is None):
            told = f"{PREFIX}TLS_CERT_FILE and {PREFIX}TLS_KEY_FILE are not both set; allowed: both or neither"
            yield Conflict({"tls_cert_file", "tls_key_file"}, told)
        if self.confirm_replicas and not (self.uses_redis_broker and self.redis_transport == "atomic"):
            allowed = f"0, unless the broker is Redis and {PREFIX}REDIS_TRANSPORT is atomic"
            told = f"{PREFIX}CONFIRM_REPLICAS is {self.confirm_replicas}; allowed: {allowed}"
            yield Conflict({"broker_url", "confirm_replicas", "redis_transport"}, told)
        if self.uses_redis_broker and self.redis_transport == "kombu":
            yield from self._conflicts_of_kombus_transport()
        if self.uses_rabbitmq:
            yield from self._conflicts_of_rabbitmq(names)

    def _conflicts_of_kombus_transport(self) -> Iterator[Conflict]:
        inputs = {"broker_url", "redis_transport", "time_limit", "visibility_timeout"}
        left = f"{PREFIX}VISIBILITY_TIMEOUT minus {PREFIX}TIME_LIMIT"
        if not self.time_limit < self.visibility_timeout:
            allowed = f"more than {PREFIX}TIME_LIMIT ({self.time_limit}), so that running tasks are not redelivered"
            yield Conflict(inputs, f"{PREFIX}VISIBILITY_TIMEOUT is {self.visibility_timeout}; allowed: {allowed}")
            return
        if self.retry_tasks and self.retry_backoff_max >= self.longest_wait:
            told = f"{PREFIX}RETRY_BACKOFF_MAX is {self.retry_backoff_max}; allowed: less than {self.longest_wait} ({left})"
            yield Conflict(inputs | {"retry_tasks", "retry_backoff_max"}, told)
        for glob, breaker in self.breakers.items():
            if breaker.reset * 2 > self.longest_wait:
                told = f"{PREFIX}BREAKERS[{glob}][reset] is {breaker.reset}; allowed: at most half of {self.longest_wait} ({left})"
                yield Conflict(inputs | {"breakers"}, told)

    @staticmethod
    def _conflicts_of_rabbitmq(names: list[str]) -> Iterator[Conflict]:
        """Yield queues of which a delayed message for one would reach another, too: `orders` and `eu.orders`.

        kombu binds a queue to delayed messages whose routing key ends with its name's words
        (bind_queue_to_native_delayed_delivery_exchange in kombu/transport/native_delayed_delivery.py: `#.orders`).
        Can go when that is bound to the 28 words of the delay and the name.
        """
        for name in names:
            for longer in names:
                if longer.endswith(f".{name}"):
                    told = f"{PREFIX}QUEUES contains {name} and {longer}, so RabbitMQ would deliver countdown tasks for {longer} to both"
                    yield Conflict(
                        {"broker_url", "queues"}, f"{told}; allowed: queue names that do not end with a dot and another queue's name"
                    )

    @property
    def uses_redis_broker(self) -> bool:
        """Whether the broker is Redis, with Sentinel or without."""
        return self.broker_url.startswith(("redis", "sentinel"))

    @property
    def uses_rabbitmq(self) -> bool:
        """Whether the broker is RabbitMQ."""
        return self.broker_url.startswith("amqp")

    @property
    def redis_store(self) -> tuple[str, SecretStr | None] | None:
        """URL and password of the Redis that workers share; None: there is none.

        The result backend, which stays when a site changes its broker, or else the broker.
        """
        if self.result_backend and self.result_backend.startswith(("redis", "sentinel")):
            return self.result_backend, self.result_backend_password
        return (self.broker_url, self.broker_password) if self.uses_redis_broker else None

    @property
    def longest_wait(self) -> int:
        """Seconds that a task may wait with kombu's transport for Redis, where it is unacknowledged meanwhile and while it runs."""
        return self.visibility_timeout - self.time_limit


def keys_in(text: str) -> list[bytes]:
    """Return the keys in the credential `encryption_keys`: 32 bytes in base64url a line, with a comment after a space if wanted.

    Raises:
        ValueError: if there is none, or a line that holds none.
    """
    keys = []
    for number, line in enumerate(text.splitlines(), 1):
        if encoded := line.split()[:1]:
            try:
                key = base64.b64decode(encoded[0] + "=" * (-len(encoded[0]) % 4), altchars=b"-_", validate=True)
            except ValueError:
                key = b""
            if len(key) != KEY_SIZE:
                raise ValueError(f"{ALLOWED_KEYS} (line {number} is not a valid key)")
            keys.append(key)
    if not keys:
        raise ValueError(ALLOWED_KEYS)
    return keys


class Unfit(NamedTuple):
    """A value that does not fit: where it stands (field, keys and indexes), and what is allowed."""

    path: tuple[Any, ...]
    value: Any
    allowed: str


def _read(kind: Any, value: Any, path: tuple[Any, ...], wrong: list[Unfit]) -> Any:
    """Return a value as one of this type; what does not fit is added to `wrong`."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        before = len(wrong)
        found = _read(arguments[0], value, path, wrong)
        with _noting(wrong, path, value):
            for check in arguments[1:] if len(wrong) == before else ():
                check(found)
        return found
    if origin in (Union, UnionType):
        return None if value is None else _read(arguments[0], value, path, wrong)
    if origin is list and isinstance(value, list | tuple):
        return [_read(arguments[0], item, (*path, index), wrong) for index, item in enumerate(value)]
    if origin is dict and isinstance(value, Mapping):
        return {str(key): _read(arguments[1], item, (*path, key), wrong) for key, item in value.items()}
    if kind in (QueueSetting, Route, Breaker) and not isinstance(value, kind):
        return _read_dataclass(kind, {"name": value} if kind is QueueSetting and isinstance(value, str) else value, path, wrong)
    with _noting(wrong, path, value):
        return _scalar(kind, value)


def _read_dataclass(kind: Any, value: Any, path: tuple[Any, ...], wrong: list[Unfit]) -> Any:
    if not isinstance(value, Mapping):
        wrong.append(Unfit(path, value, in_words(dict)))
        return None
    hints = get_type_hints(kind, include_extras=True)
    missing = [item.name for item in dataclasses.fields(kind) if item.default is dataclasses.MISSING and item.name not in value]
    wrong += [Unfit((*path, name), value, "a mapping that includes this required key") for name in missing]
    read = {name: _read(hint, value[name], (*path, name), wrong) for name, hint in hints.items() if name in value}
    wrong += [Unfit((*path, name), item, f"only the keys {', '.join(hints)}") for name, item in value.items() if name not in hints]
    return None if missing else kind(**read)


def _scalar(kind: Any, value: Any) -> Any:
    if get_origin(kind) is Literal:
        # As YAML reads on and off without quotes.
        value = {"true": "on", "false": "off"}.get(str(value).lower(), value)
        if value not in get_args(kind):
            raise ValueError(in_words(kind))
        return value
    if kind is bool and str(value).lower() in BOOLEANS:
        return BOOLEANS[str(value).lower()]
    if kind is int and not isinstance(value, bool) and re.fullmatch(r"\s*[+-]?[0-9]{1,18}\s*", str(value)):
        return int(value)
    if kind in (Path, SecretStr) and isinstance(value, str):
        return kind(value)
    if isinstance(kind, type) and kind is not int and isinstance(value, kind):
        return value
    raise ValueError(in_words(kind))


def in_words(kind: Any) -> str:
    """Return what a type allows: `1 or more seconds`, `one of text, json`, `a list`."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated and isinstance(arguments[1], Between):
        return str(arguments[1])
    if origin in (Annotated, Union, UnionType):
        return in_words(arguments[0])
    if origin is Literal:
        return f"one of {', '.join(arguments)}"
    names = {bool: "true or false", int: "a whole number", list: "a list", dict: "a mapping", Path: "a path", SecretStr: "a secret"}
    return names.get(origin or kind, "text")


@contextlib.contextmanager
def _noting(wrong: list[Unfit], path: tuple[Any, ...], value: Any) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        wrong.append(Unfit(path, value, str(error)))


#: The settings: names and types.
FIELDS: dict[str, Any] = {
    name: kind for name, kind in get_type_hints(Settings, include_extras=True).items() if name not in ("given", "own")
}
REQUIRED = ("application", "broker_url")
FILES = ("tls_ca_file", "tls_cert_file", "tls_key_file")


def is_secret(name: str = "", *, field: str = "") -> bool:
    """Tell whether a setting is a secret, which comes as a credential and is never shown."""
    # The parameter was called `field` in 0.1.0.
    return "SecretStr" in str(FIELDS[name or field])


def as_written(value: Any) -> Any:
    """Return the value of a setting as it can be written in JSON: a queue without a priority is its name."""
    if isinstance(value, QueueSetting) and value.priority is None:
        return value.name
    if dataclasses.is_dataclass(value):
        return {name: item for name, item in vars(value).items() if item is not None}
    if isinstance(value, dict):
        return {name: as_written(item) for name, item in value.items()}
    if isinstance(value, list):
        return [as_written(item) for item in value]
    return str(value) if isinstance(value, Path) else value


def load_settings() -> Settings:
    """Return the settings of this process.

    Raises:
        BadSettings: if a variable is unknown, does not fit, or is missing; all of them are named at once.
    """
    secrets = _credentials()
    if wrong := _problems(os.environ, secrets, here=True):
        raise BadSettings("\n".join(wrong))
    values = _values(os.environ) | secrets
    return Settings(**values, given=frozenset(values))


def planned_problems(environment: Mapping[str, str], secrets: Mapping[str, str], unknown: Collection[str] = ()) -> list[str]:
    """Return what `load_settings` would say of a service on another host, whose files are not here.

    Args:
        environment: The variables of the service.
        secrets: Its credentials, by name.
        unknown: Settings that are not known yet: neither they nor what depends on them is judged.

    Returns:
        Texts: `<variable> <what is wrong>; allowed: <what is allowed>`, or `<variable> is not set`.
    """
    return _problems(environment, secrets, unknown)


def _problems(
    environment: Mapping[str, str], secrets: Mapping[str, str], unknown: Collection[str] = (), *, here: bool = False
) -> list[str]:
    values = {name: value for name, value in (_values(environment) | dict(secrets)).items() if name not in unknown}
    wrong: list[Unfit] = []
    told = _unknown_variables(environment)
    unfit = set(unknown)
    for name, kind in FIELDS.items():
        before = len(wrong)
        if name in values:
            found = _read(kind, values[name], (name,), wrong)
            if here and name in FILES and not os.access(found, os.R_OK):
                wrong.append(Unfit((name,), values[name], "a file that this service can read"))
        elif name in REQUIRED and name not in unknown:
            unfit.add(name)
            told.append(f"{PREFIX}{name.upper()} is not set")
        if len(wrong) > before:
            unfit.add(name)
            told += map(_told, wrong[before:])
    # Conflicts are looked for among values that fit; these two stand for those that do not.
    fit = {name: value for name, value in values.items() if name not in unfit}
    settings = Settings(**({"application": "-", "broker_url": "memory://"} | fit))
    return told + [conflict.text for conflict in settings.conflicts() if conflict.inputs.isdisjoint(unfit)]


def _credentials() -> dict[str, str]:
    """Return the secrets in the files that systemd hands over (LoadCredential=), named as the settings are."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    files = {name: Path(folder, name) for name in FIELDS if is_secret(name)} if folder else {}
    return {name: file.read_text().rstrip("\n") for name, file in files.items() if file.exists()}


def _values(environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings in an environment by field; lists and mappings are JSON, and left as text where they are not."""
    values: dict[str, Any] = {}
    for name, kind in FIELDS.items():
        text = environment.get(PREFIX + name.upper())
        if text is None or is_secret(name):
            continue
        values[name] = text
        if get_origin(kind) in (list, dict):
            with contextlib.suppress(ValueError):
                values[name] = json.loads(text)
    return values


def _unknown_variables(environment: Mapping[str, str]) -> list[str]:
    known = [name.upper() for name in FIELDS]
    wrong = []
    for variable in sorted(environment):
        name = variable.removeprefix(PREFIX)
        if name == variable:
            continue
        if name not in known:
            close = difflib.get_close_matches(name, known, n=1)
            wrong.append(
                f"{variable} is not a known setting" + (f"; allowed: a known setting, such as {PREFIX}{close[0]}" if close else "")
            )
        elif is_secret(name.lower()):
            wrong.append(f"{variable} is a secret; allowed: the credential {name.lower()} instead of an environment variable")
    return wrong


def _told(unfit: Unfit) -> str:
    name, *rest = unfit.path
    variable = PREFIX + name.upper() + "".join(f"[{part}]" for part in rest)
    shown = MASK if is_secret(name) else repr(unfit.value)
    if name in ("broker_url", "result_backend"):
        shown = re.sub(r"(://[^/@;]*?:)[^;]*@", rf"\1{MASK}@", shown)
    return f"{variable} is {shown}; allowed: {unfit.allowed}"
