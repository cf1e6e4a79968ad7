"""Reads the events that workers, beat and producers send, and leaves out what is none: anybody who sends tasks may write there.

Celery's receiver and what keeps their state (celery/events/receiver.py, state.py, 5.7.0) take each field as it comes: one of a wrong
type ends who listens, and one named as a method of theirs (`event`) replaces it. What is read here has only fields that Celery, this
package and Flower know, of the types that they expect, in bounded length.
"""

from __future__ import annotations

import functools
import logging
from typing import Any

from celery import Celery, signals
from celery.events import EventReceiver
from celery.events.state import State
from celery.worker.consumer.gossip import Gossip

from celery_platform.settings import Settings

logger = logging.getLogger(__name__)

#: Characters of a name or an id, of a representation (Celery cuts it at 1024 itself), and of a traceback.
LONGEST_NAME, LONGEST_TEXT, LONGEST_TRACEBACK = 255, 2000, 10_000
#: Of a clock or a count: JSON's numbers are exact up to there, and AMQP could not send on much larger ones.
LARGEST = 2**53
#: Events in one message; workers gather 24 (celery/events/dispatcher.py).
MOST = 1000
#: Different events that a monitor keeps apart by worker, type and task: each is a metric to Flower.
MOST_KINDS = 100_000

TEXTS: dict[str, int] = {
    **dict.fromkeys(("type", "hostname", "uuid", "name", "queue", "exchange", "routing_key", "root_id", "parent_id"), LONGEST_NAME),
    **dict.fromkeys(("eta", "expires", "reason", "sw_ident", "sw_ver", "sw_sys"), LONGEST_NAME),
    **dict.fromkeys(("args", "kwargs", "result", "exception"), LONGEST_TEXT),
    "traceback": LONGEST_TRACEBACK,
}
#: The least and the most.
NUMBERS: dict[str, tuple[int, int]] = {
    **dict.fromkeys(("clock", "pid", "freq", "active", "processed", "retries", "runtime"), (0, LARGEST)),
    # Seconds since the epoch: what can be shown as a date, whatever the offset (hours).
    "timestamp": (1, 2**33),
    "utcoffset": (-24, 24),
}
FLAGS = frozenset({"terminated", "expired"})
#: Without these it is no event, and of a task also not without its id.
NEEDED = ("type", "hostname", "timestamp")


def read(message: Any) -> list[dict[str, Any]]:
    """Return the events in a message of kombu; none if it holds none. Raises nothing."""
    try:
        body = message.payload
    except Exception as error:
        logger.debug("Ignored an event message that cannot be decoded: %s", type(error).__name__)
        return []
    found = map(event_of, body[:MOST] if isinstance(body, list) else [body])
    return [event for event in found if event is not None]


def event_of(value: Any) -> dict[str, Any] | None:
    """Return an event with the fields that listeners know; None if it is none."""
    if not isinstance(value, dict):
        return None
    event = {name: item for name, item in ((name, _field(name, item)) for name, item in value.items()) if item is not None}
    if any(not event.get(name) for name in NEEDED) or (event["type"].startswith("task-") and not event.get("uuid")):
        return None
    return event


def _field(name: str, value: Any) -> Any:
    """Return the value of a field, or None where it is not of its type."""
    if name in TEXTS and isinstance(value, str):
        # Valid UTF-8, or no page or metric that shows it could be written.
        return value[: TEXTS[name]].encode(errors="replace").decode()
    if name in NUMBERS and is_number(value, *NUMBERS[name]):
        return value
    if name in FLAGS and isinstance(value, bool):
        return value
    if name == "loadavg" and isinstance(value, list) and len(value) == 3 and all(map(is_number, value)):
        return value
    return None


def is_number(value: Any, least: int = 0, most: int = LARGEST) -> bool:
    """Tell whether a value is a number between two others; infinity and NaN never are."""
    return isinstance(value, int | float) and not isinstance(value, bool) and least <= value <= most


class Kinds:
    """Lets events through while there are not too many kinds of them: whoever listens keeps something of each for ever."""

    def __init__(self) -> None:
        self.known: set[tuple[Any, ...]] = set()

    def __call__(self, event: dict[str, Any]) -> bool:
        """Tell whether an event is of a known kind, or of a new one that there is room for."""
        kind = (event["hostname"], event["type"], event.get("name"))
        if kind not in self.known and len(self.known) >= MOST_KINDS:
            return False
        self.known.add(kind)
        return True


# --- Who listens ---


def install(app: Celery, settings: Settings) -> None:
    """Let workers not follow each other's events (gossip) unless the settings ask for it, and then by what is read here.

    They never hold elections: who wins one runs a task that an event names.
    """

    def choose(sender: Any, **_: Any) -> None:
        sender.options["without_gossip"] = sender.options.get("without_gossip") or not settings.gossip

    # Before the worker makes its consumer, which takes these options.
    signals.worker_init.connect(choose, weak=False)
    get_consumers = Gossip.get_consumers

    @functools.wraps(get_consumers)
    def get_safe_consumers(gossip: Any, channel: Any) -> Any:
        consumers = get_consumers(gossip, channel)
        for consumer in consumers:
            consumer.on_decode_error = _leave_out
        return consumers

    Gossip.get_consumers, Gossip.on_message = get_safe_consumers, _follow


def _follow(gossip: Any, prepare: Any, message: Any) -> None:
    for event in read(message):
        if event["hostname"] == gossip.hostname:
            gossip.clock.forward()
        elif event["type"].startswith("worker-"):
            gossip.update_state(prepare(event)[1])


def _leave_out(message: Any, error: Exception) -> None:
    logger.debug("Ignored an event message that cannot be decompressed: %s", type(error).__name__)


def guard_monitor() -> None:
    """Let what follows events in this process (Flower) get those alone that are read here, and keep no more than it needs of them."""
    allowed = Kinds()

    def take(receiver: Any, message: Any) -> None:
        for event in filter(allowed, read(message)):
            receiver.process(*receiver.event_from_message(event))

    def get_consumers(receiver: Any, consumer: Any, channel: Any) -> list[Any]:
        options = {"on_message": functools.partial(take, receiver), "on_decode_error": _leave_out, "accept": receiver.accept}
        return [consumer(queues=[receiver.queue], no_ack=True, **options)]

    add_child = State._add_pending_task_child

    def add_some(state: Any, task: Any) -> None:
        # Those whose parent never comes would stay for ever.
        if len(state._tasks_to_resolve) >= state.max_tasks_in_memory:
            state._tasks_to_resolve.clear()
        add_child(state, task)

    EventReceiver.get_consumers, State._add_pending_task_child = get_consumers, add_some
