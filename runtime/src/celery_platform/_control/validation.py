"""DOCSTRING."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any
from uuid import UUID

from celery.utils.time import rate

from celery_platform._core.messages import MAX_NAME_LENGTH, is_number
from celery_platform.settings import PREFIX

#: IDs in one command, and characters of one ID.
MAX_IDS, MAX_ID_LENGTH = 1_000_000, 10_000
#: Processes that one command can add. Greenlets are not limited.
MAX_PROCESSES = 1000


def _name(value: Any) -> bool:
    return isinstance(value, str) and 0 < len(value) <= MAX_NAME_LENGTH


def is_task_id(value: Any) -> bool:
    """Return whether a value can be the ID of a task. Senders may choose a number or a UUID object instead of a string."""
    return isinstance(value, int | UUID) or (isinstance(value, str) and len(value) <= MAX_ID_LENGTH)


def _ids(value: Any) -> bool:
    return value is None or is_task_id(value) or (isinstance(value, list) and len(value) <= MAX_IDS and all(map(is_task_id, value)))


def _stamps(value: Any) -> bool:
    # A stamp can be any value, because Celery only compares it. The command line sends a list of `header=stamp`.
    return isinstance(value, dict) or (isinstance(value, list) and all(isinstance(item, str) and "=" in item for item in value))


def _rate(value: Any) -> bool:
    try:
        # Celery also parses negative, infinite and NaN rates, which break its token bucket later.
        return is_number(rate(value))
    except (ValueError, LookupError, TypeError):
        return False


def _processes(value: Any) -> bool:
    return isinstance(value, int) and is_number(value)


#: Arguments of Celery's commands that stay in a worker, or are used after it has answered; what else is wrong is an error in the answer.
VALIDATORS: dict[str, dict[str, Callable[[Any], bool]]] = {
    "revoke": {"task_id": _ids},
    "terminate": {"task_id": _ids},
    "revoke_by_stamped_headers": {"headers": _stamps},
    # Before 5.7, Celery sends a mapping from IDs to times.
    "hello": {"revoked": lambda value: _ids(list(value) if isinstance(value, dict) else value)},
    "rate_limit": {"rate_limit": _rate},
    "time_limit": dict.fromkeys(("hard", "soft"), lambda value: value is None or is_number(value)),
    "pool_grow": {"n": _processes},
    "pool_shrink": {"n": _processes},
    "autoscale": dict.fromkeys(("max", "min"), lambda value: value is None or _processes(value)),
}


def parse_command(message: Any, mailbox: Any) -> dict[str, Any]:
    """Return the command in a message to a mailbox, with nothing in it that kombu does not expect.

    Raises:
        ValueError: if it is none, or if its answer would go elsewhere than to the mailbox's own exchange for answers.
        Exception: whatever decoding raises.
    """
    body = message.payload
    if not isinstance(body, dict) or not _name(body.get("method")):
        raise ValueError("the command name is missing or invalid")
    command = {name: body.get(name) for name in ("method", "arguments", "destination", "pattern", "matcher", "ticket", "reply_to")}
    if not isinstance(command["arguments"] or {}, dict) or not isinstance(command["destination"] or [], list):
        raise ValueError("arguments must be a mapping and destination must be a list")
    if not all(command[name] is None or _name(command[name]) for name in ("pattern", "matcher", "ticket")):
        raise ValueError("pattern, matcher and ticket must be short strings")
    reply_to, own = command["reply_to"], mailbox.reply_exchange.name
    if reply_to and not (isinstance(reply_to, dict) and reply_to.get("exchange") == own and _name(reply_to.get("routing_key"))):
        raise ValueError(f"reply_to must specify the exchange {own} and a routing key")
    return command


def argument_problem(method: str, arguments: Mapping[str, Any], queues: set[str], state: Any) -> str:
    """Return what is wrong with the arguments of a command, or nothing."""
    for name, fits in VALIDATORS.get(method, {}).items():
        if name in arguments and not fits(arguments[name]):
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
