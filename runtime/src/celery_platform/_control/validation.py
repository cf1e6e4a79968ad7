"""Validates the structure and the arguments of remote control commands."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any
from uuid import UUID

from celery.utils.time import rate

from celery_platform._core.messages import MAX_NAME_LENGTH, is_number
from celery_platform.settings import PREFIX

if TYPE_CHECKING:
    from celery.utils.collections import AttributeDict
    from kombu.message import Message

#: IDs in one command, and characters of one ID.
MAX_IDS, MAX_ID_LENGTH = 1_000_000, 10_000
#: Processes that one command can add. Greenlets are not limited.
MAX_PROCESSES = 1000


def _is_name(value: object) -> bool:
    return isinstance(value, str) and 0 < len(value) <= MAX_NAME_LENGTH


def is_task_id(value: object) -> bool:
    """Return whether a value can be the ID of a task. Senders may choose a number or a UUID object instead of a string."""
    return isinstance(value, int | UUID) or (isinstance(value, str) and len(value) <= MAX_ID_LENGTH)


def _are_task_ids(value: object) -> bool:
    ids = value if isinstance(value, list) else [value]
    return len(ids) <= MAX_IDS and all(id is None or is_task_id(id) for id in ids)


def without_missing_ids(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a revoke's arguments without any None in its list of IDs, as a nullable column yields."""
    ids = arguments.get("task_id")
    if isinstance(ids, list | tuple):
        return {**arguments, "task_id": [id for id in ids if id is not None]}
    return dict(arguments)


def _are_stamps(value: object) -> bool:
    # A stamp can be any value, because Celery only compares it. The command line sends a list of `header=stamp`.
    return isinstance(value, dict) or (isinstance(value, list) and all(isinstance(item, str) and "=" in item for item in value))


def _is_rate(value: object) -> bool:
    try:
        # Celery also parses negative, infinite and NaN rates, which break its token bucket later.
        return is_number(rate(value))
    except (ValueError, LookupError, TypeError):
        return False


def _is_process_count(value: object) -> bool:
    return isinstance(value, int) and is_number(value)


#: Validators for arguments that a worker stores, or uses after it has replied. Celery reports other invalid arguments in its reply.
VALIDATORS: dict[str, dict[str, Callable[[object], bool]]] = {
    "revoke": {"task_id": _are_task_ids},
    "terminate": {"task_id": _are_task_ids},
    "revoke_by_stamped_headers": {"headers": _are_stamps},
    # Before 5.7, Celery sends a mapping from IDs to times.
    "hello": {"revoked": lambda value: _are_task_ids(list(value) if isinstance(value, dict) else value)},
    "rate_limit": {"rate_limit": _is_rate},
    "time_limit": dict.fromkeys(("hard", "soft"), lambda value: value is None or is_number(value)),
    "pool_grow": {"n": _is_process_count},
    "pool_shrink": {"n": _is_process_count},
    "autoscale": dict.fromkeys(("max", "min"), lambda value: value is None or _is_process_count(value)),
}


def parse_command(message: Message, mailbox: Any) -> dict[str, Any]:
    """Return the command in a control message, with only the fields that kombu expects.

    Raises:
        ValueError: if it is not a valid command, or if its reply would not go to the mailbox's own reply exchange.
        Exception: any error from decoding the message.
    """
    body = message.payload
    if not isinstance(body, dict) or not _is_name(body.get("method")):
        raise ValueError("the command name is missing or invalid")
    command = {name: body.get(name) for name in ("method", "arguments", "destination", "pattern", "matcher", "ticket", "reply_to")}
    if not isinstance(command["arguments"] or {}, dict) or not isinstance(command["destination"] or [], list):
        raise ValueError("arguments must be a mapping and destination must be a list")
    if not all(command[name] is None or _is_name(command[name]) for name in ("pattern", "matcher", "ticket")):
        raise ValueError("pattern, matcher and ticket must be short strings")
    reply_to, exchange = command["reply_to"], mailbox.reply_exchange.name
    if reply_to and not (isinstance(reply_to, dict) and reply_to.get("exchange") == exchange and _is_name(reply_to.get("routing_key"))):
        raise ValueError(f"reply_to must specify the exchange {exchange} and a routing key")
    return command


def argument_problem(method: str, arguments: Mapping[str, Any], queues: set[str], state: AttributeDict) -> str:
    """Return why a command's arguments are invalid, or an empty string if they are valid."""
    for name, is_valid in VALIDATORS.get(method, {}).items():
        if name in arguments and not is_valid(arguments[name]):
            return f"the argument {name} is invalid"
    # The worker's own queues include its direct queue and broadcast queues.
    if method in ("add_consumer", "cancel_consumer") and arguments.get("queue") not in queues | set(state.app.amqp.queues):
        return f"the queue is not declared in {PREFIX}QUEUES"
    size = max(arguments.get(name) or 0 for name in VALIDATORS[method]) if method in ("pool_grow", "autoscale") else 0
    if size > MAX_PROCESSES and not state.consumer.pool.is_green:
        return f"one command can add at most {MAX_PROCESSES} processes"
    if method == "pool_shrink" and arguments.get("n", 1) >= state.consumer.pool.num_processes:
        return "the pool must keep at least one process"
    return ""
