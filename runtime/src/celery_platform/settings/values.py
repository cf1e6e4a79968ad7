"""DOCSTRING."""

from __future__ import annotations

import base64
import dataclasses
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo, available_timezones

PREFIX = "CELERY_PLATFORM_"
MASK = "********"
#: Bytes of a key for AES-256.
KEY_SIZE = 32
ALLOWED_KEYS = f"one key per line, each {KEY_SIZE} bytes in base64url, as printed by `celery-platform generate-key`"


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


def known_broker(value: str) -> None:
    schemes = {url.partition("://")[0] for url in value.split(";")}
    if len(schemes) != 1 or not schemes <= {"redis", "rediss", "sentinel", "amqp", "amqps", "memory"}:
        raise ValueError("a redis://, rediss://, sentinel://, amqp:// or amqps:// URL, with the same scheme for all hosts")


def known_time_zone(name: str) -> None:
    try:
        ZoneInfo(name)
    except (LookupError, OSError, ValueError):
        # Where there are none at all, the settings are judged for another machine.
        if available_timezones():
            raise ValueError("a time zone name, such as Europe/Berlin") from None


def http_url(value: SecretStr) -> None:
    parts = urlsplit(value.get_secret_value())
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError("an http:// or https:// URL")


def valid_keys(value: SecretStr) -> None:
    parse_keys(value.get_secret_value())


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


def parse_keys(text: str) -> list[bytes]:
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
