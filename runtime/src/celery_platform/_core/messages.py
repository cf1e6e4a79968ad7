"""What a message may be, before a worker acts on it.

Who may write to a queue may write anything there, and Celery, kombu and py-amqp take it as it is: a time limit that is a text ends a
worker, in a timer long after its message was read. So each message is looked at once, where it arrives; one that is no task is a dead
letter (dead_letters.py). Tasks in protocol 1 are looked at in the form of protocol 2, which Celery gives them.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import Any
from uuid import UUID

from celery.exceptions import InvalidTaskError

#: What reading a message of an unexpected form raises, or writing it. (kombu takes a KeyError for a lost connection to Redis.)
MALFORMED_ERRORS = (ArithmeticError, AttributeError, LookupError, RecursionError, TypeError, ValueError, struct.error)
#: A content type that nobody accepts: such a message becomes a dead letter.
UNREADABLE_CONTENT_TYPE = "application/octet-stream"
#: Lists and mappings in each other in what is not a task's arguments. The headers of tracing and of stamps have 3; Python gives up at
#: some 1000, less what is on its stack, so what one process can read another one cannot write.
MAX_NESTING = 50
#: The largest number in a header: up to here, whole numbers and those with a point are the same (RFC 8259, 6).
MAX_NUMBER = 2**53 - 1

#: Characters of an exception's text and of a traceback that dead letters and events keep. Either can repeat a task's arguments.
MAX_ERROR_LENGTH, MAX_TRACEBACK_LENGTH = 10_000, 50_000
#: Headers in which RabbitMQ records the queues that a message has been through.
BROKER_HISTORY = (
    "x-delivery-count",
    "x-acquired-count",
    "x-death",
    *(f"x-{which}-death-{field}" for which in ("first", "last") for field in ("exchange", "queue", "reason")),
)

#: Types of what Celery reads of a task beside its arguments, by names. All but the first two may be None.
NUMBER = (int, float, type(None))
TEXT = (str, type(None))
LIST = (list, tuple, type(None))
MAPPING = (dict, type(None))
TASK_SCHEMA: dict[str, tuple[type, ...]] = {
    "task": (str,),
    "id": (str, int, UUID),
    **dict.fromkeys(("group", "root_id", "parent_id", "correlation_id"), (str, int, UUID, type(None))),
    **dict.fromkeys(("lang", "shadow", "eta", "expires", "meth", "origin", "reply_to"), TEXT),
    **dict.fromkeys(("retries", "group_index", "replaced_task_nesting", "celery_platform_runs", "celery_platform_since"), NUMBER),
    **dict.fromkeys(("timelimit", "callbacks", "errbacks", "chain", "groups", "stamped_headers"), LIST),
    **dict.fromkeys(("chord", "stamps", "headers"), MAPPING),
    "ignore_result": (bool, type(None)),
}
BODY_SCHEMA = {"args": (list, tuple), "kwargs": (dict,), "embedded": MAPPING}
LIMITS_SCHEMA = {"time_limit": NUMBER, "soft_time_limit": NUMBER}
#: Of a task that follows another one.
SIGNATURE_SCHEMA = {"task": (str,), "args": LIST, "kwargs": MAPPING, "options": MAPPING}


def shortened(text: str, limit: int) -> str:
    """Return a text of at most `limit` characters, with its middle cut out if it is longer."""
    if len(text) <= limit:
        return text
    mark = f" [shortened from {len(text)} characters] "
    half = (limit - len(mark)) // 2
    return text[:half] + mark + text[-half:]


def is_plain(value: Any) -> bool:
    """Tell whether any process can read what is in a mapping and write it again: names are texts, and it is not nested too deep."""
    holders = [value]
    for _ in range(MAX_NESTING):
        for holder in holders:
            if isinstance(holder, dict) and not all(isinstance(name, str) for name in holder):
                return False
        holders = [
            item
            for holder in holders
            for item in (holder.values() if isinstance(holder, dict) else holder)
            if isinstance(item, dict | list | tuple)
        ]
        if not holders:
            return True
    return False


def validate_task(headers: Mapping[str, Any], body: Any) -> None:
    """See that a task is one that Celery can run, and retry, and tell of.

    Args:
        headers: What is told of it, by Celery's names.
        body: Its arguments, its keyword arguments, and what follows it.

    Raises:
        InvalidTaskError: if it is not.
    """
    validate_fields(dict(zip(BODY_SCHEMA, body, strict=True)), BODY_SCHEMA)
    fields = {**headers, **(body[2] or {})}
    validate_fields(fields, TASK_SCHEMA)
    if limits := fields.get("timelimit"):
        validate_fields(dict(zip(LIMITS_SCHEMA, limits, strict=True)), LIMITS_SCHEMA)
    followers = [fields["chord"]] if fields.get("chord") else []
    for name in ("callbacks", "errbacks", "chain"):
        followers += fields.get(name) or ()
    for signature in followers:
        if not isinstance(signature, dict) or "task" not in signature:
            raise InvalidTaskError("A callback, errback, chain or chord entry is not a valid task signature")
        validate_fields(signature, SIGNATURE_SCHEMA)


def validate_fields(fields: Mapping[str, Any], form: Mapping[str, tuple[type, ...]]) -> None:
    """See that fields have the types of a form, and no number that is beyond all use; those that are not there are left out.

    Raises:
        InvalidTaskError: if one has not.
    """
    for name, types in form.items():
        if name in fields:
            value = fields[name]
            if not isinstance(value, types):
                raise InvalidTaskError(f"{name} has the invalid type {type(value).__name__}")
            if isinstance(value, int | float) and not -MAX_NUMBER <= value <= MAX_NUMBER:
                raise InvalidTaskError(f"{name} is out of range")


def storable(text: str) -> str:
    """Return a name or an id as a key that any store takes, also where it is no valid UTF-8."""
    return text.encode(errors="backslashreplace").decode()


#: Maximum characters of a name or an ID in an event or a control command.
MAX_NAME_LENGTH = 255
#: Of a clock or a count: JSON's numbers are exact up to there, and AMQP could not send on much larger ones.
MAX_CLOCK = 2**53


def is_number(value: Any, least: int = 0, most: int = MAX_CLOCK) -> bool:
    """Tell whether a value is a number between two others; infinity and NaN never are."""
    return isinstance(value, int | float) and not isinstance(value, bool) and least <= value <= most
