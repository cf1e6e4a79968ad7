"""Reads the events that workers, beat and producers send, and leaves out what is none: anybody who sends tasks may write there.

Celery's receiver and what keeps their state (celery/events/receiver.py, state.py, 5.7.0) take each field as it comes: one of a wrong
type ends who listens, and one named as a method of theirs (`event`) replaces it. What is read here has only fields that Celery, this
package and Flower know, of the types that they expect, in bounded length.
"""

from __future__ import annotations

import logging
from typing import Any

from celery_platform._core.messages import MAX_CLOCK, MAX_NAME_LENGTH, is_number

logger = logging.getLogger("celery_platform.events")


#: Characters of a representation (Celery cuts it at 1024 itself), and of a traceback.
MAX_REPR_LENGTH, MAX_TRACEBACK_LENGTH = 2000, 10_000
#: Events in one message; workers gather 24 (celery/events/dispatcher.py).
MAX_EVENTS = 1000
#: Different events that a monitor keeps apart by worker, type and task: each is a metric to Flower.
MAX_KINDS = 100_000

STRING_FIELDS: dict[str, int] = {
    **dict.fromkeys(("type", "hostname", "uuid", "name", "queue", "exchange", "routing_key", "root_id", "parent_id"), MAX_NAME_LENGTH),
    **dict.fromkeys(("eta", "expires", "reason", "sw_ident", "sw_ver", "sw_sys"), MAX_NAME_LENGTH),
    **dict.fromkeys(("args", "kwargs", "result", "exception"), MAX_REPR_LENGTH),
    "traceback": MAX_TRACEBACK_LENGTH,
}
#: The least and the most.
NUMBER_FIELDS: dict[str, tuple[int, int]] = {
    **dict.fromkeys(("clock", "pid", "freq", "active", "processed", "retries", "runtime"), (0, MAX_CLOCK)),
    # Seconds since the epoch: what can be shown as a date, whatever the offset (hours).
    "timestamp": (1, 2**33),
    "utcoffset": (-24, 24),
}
BOOLEAN_FIELDS = frozenset({"terminated", "expired"})
#: Without these it is no event, and of a task also not without its id.
REQUIRED_FIELDS = ("type", "hostname", "timestamp")


def read_events(message: Any) -> list[dict[str, Any]]:
    """Return the events in a message of kombu; none if it holds none. Raises nothing."""
    try:
        body = message.payload
    except Exception as error:
        logger.debug("Ignored an event message that cannot be decoded: %s", type(error).__name__)
        return []
    found = map(sanitize_event, body[:MAX_EVENTS] if isinstance(body, list) else [body])
    return [event for event in found if event is not None]


def sanitize_event(value: Any) -> dict[str, Any] | None:
    """Return an event with the fields that listeners know; None if it is none."""
    if not isinstance(value, dict):
        return None
    event = {name: item for name, item in ((name, _field(name, item)) for name, item in value.items()) if item is not None}
    if any(not event.get(name) for name in REQUIRED_FIELDS) or (event["type"].startswith("task-") and not event.get("uuid")):
        return None
    return event


def _field(name: str, value: Any) -> Any:
    """Return the value of a field, or None where it is not of its type."""
    if name in STRING_FIELDS and isinstance(value, str):
        # Valid UTF-8, or no page or metric that shows it could be written.
        return value[: STRING_FIELDS[name]].encode(errors="replace").decode()
    if name in NUMBER_FIELDS and is_number(value, *NUMBER_FIELDS[name]):
        return value
    if name in BOOLEAN_FIELDS and isinstance(value, bool):
        return value
    if name == "loadavg" and isinstance(value, list) and len(value) == 3 and all(map(is_number, value)):
        return value
    return None


class KindLimiter:
    """Lets events through while there are not too many kinds of them: whoever listens keeps something of each for ever."""

    def __init__(self) -> None:
        self.known: set[tuple[Any, ...]] = set()

    def __call__(self, event: dict[str, Any]) -> bool:
        """Tell whether an event is of a known kind, or of a new one that there is room for."""
        kind = (event["hostname"], event["type"], event.get("name"))
        if kind not in self.known and len(self.known) >= MAX_KINDS:
            return False
        self.known.add(kind)
        return True
