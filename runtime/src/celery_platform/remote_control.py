"""Commands that workers take by remote control: from whom, which, and in what form.

The application's processes (`celery-exec celery control …`, `AsyncResult.revoke()`) write to Celery's mailbox, `celery.pidbox`. What
only watches, Flower and the exporter, has one of its own, `inspect.pidbox`, and the broker must let its user write to no other. So a
worker knows by the mailbox who gives a command, without signatures, clocks or a shared secret. From there it takes commands that only
tell something, and those that the settings name.

kombu and Celery (kombu/pidbox.py, celery/worker/control.py, 5.7.0) obey whatever comes. They send the answer to whatever exchange the
question names, and what some commands leave behind breaks the worker later: a time limit that is a text ends it with the next task.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from copy import copy
from typing import Any
from uuid import UUID

from celery import Celery
from celery.utils.time import rate
from celery.worker.control import Panel
from kombu import pidbox

from celery_platform.events import LONGEST_NAME, is_number
from celery_platform.settings import PREFIX, Settings

logger = logging.getLogger(__name__)

#: What the names of the mailbox of monitors end with, before `.pidbox`; Celery's own is `celery` (control_exchange).
MONITORS = "inspect"
#: What any monitor may ask for beside what Celery calls `inspect`: following events begins with these.
HARMLESS = frozenset({"heartbeat", "enable_events"})
#: Of the type `inspect`, but `hello` revokes the tasks that it names, and `objgraph` writes files.
NOT_HARMLESS = frozenset({"hello", "objgraph"})
#: IDs in one command, and characters of one ID.
MOST_IDS, LONGEST_ID = 1_000_000, 10_000
#: Processes that one command can add. Greenlets are not limited.
MOST_PROCESSES = 1000


def _name(value: Any) -> bool:
    return isinstance(value, str) and 0 < len(value) <= LONGEST_NAME


def is_task_id(value: Any) -> bool:
    """Return whether a value can be the ID of a task. Senders may choose a number or a UUID object instead of a string."""
    return isinstance(value, int | UUID) or (isinstance(value, str) and len(value) <= LONGEST_ID)


def _ids(value: Any) -> bool:
    return value is None or is_task_id(value) or (isinstance(value, list) and len(value) <= MOST_IDS and all(map(is_task_id, value)))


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
FORMS: dict[str, dict[str, Callable[[Any], bool]]] = {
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
#: Celery's own commands that change something; others are the application's, which knows what it made them for.
OF_CELERY = frozenset(
    name for name, info in Panel.meta.items() if info.type == "control" and Panel.data[name].__module__ == "celery.worker.control"
)


def of_monitors(mailbox: Any) -> Any:
    """Return the mailbox of monitors, otherwise like another one."""
    own = copy(mailbox)
    own.namespace = MONITORS
    own.exchange, own.reply_exchange = own._get_exchange(MONITORS, own.type), own._get_reply_exchange(MONITORS)
    return own


def command_in(message: Any, mailbox: Any) -> dict[str, Any]:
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


class Mailboxes:
    """The consumers of a worker's mailboxes, as Celery knows the one of its own (celery/worker/pidbox.py)."""

    #: Celery sets it to what handles task messages: such a message would become a dead letter.
    on_decode_error: Any = None

    def __init__(self, consumers: list[Any]) -> None:
        self.consumers = consumers
        self.consume()

    def consume(self) -> None:
        """Begin to take messages."""
        for consumer in self.consumers:
            consumer.consume()

    def cancel(self) -> None:
        """Take no more."""
        for consumer in self.consumers:
            consumer.cancel()


def install(app: Celery, settings: Settings) -> None:
    """Let the workers of an application take commands so. Comes after whatever else sets the class of nodes."""
    base: Any = app.control.mailbox.node_cls
    queues = {queue.name for queue in settings.queues}

    class GuardedNode(base):  # type: ignore[misc]
        #: Who gave the command that is being obeyed.
        by_monitor = False

        def listen(self, channel: Any = None, callback: Any = None) -> Mailboxes:
            callback = callback or self.handle_message
            mailboxes = (self.mailbox, False), (of_monitors(self.mailbox), True)
            return Mailboxes([self._consumer(mailbox, by_monitor, channel or self.channel, callback) for mailbox, by_monitor in mailboxes])

        def _consumer(self, mailbox: Any, by_monitor: bool, channel: Any, callback: Any) -> Any:
            def take(message: Any) -> None:
                try:
                    command = command_in(message, mailbox)
                    if by_monitor and command["matcher"] == "pcre":
                        raise ValueError(
                            "monitoring clients may not use the pcre matcher, because a regular expression can block the worker"
                        )
                except Exception as error:
                    leave_out(message, error)
                    return
                # kombu sets the worker's clock by it, which goes into all that the worker sends.
                clock = message.headers.get("clock")
                message.headers = {"clock": clock if is_number(clock) else 0}
                self.by_monitor = by_monitor
                callback(command, message)

            def leave_out(_: Any, error: Exception) -> None:
                logger.warning(
                    "Ignored a control message on %s: %s: %s", mailbox.exchange.name, type(error).__name__, str(error)[:LONGEST_NAME]
                )

            node = pidbox.Node(self.hostname, mailbox=mailbox)
            return node.Consumer(channel, accept=["json"], on_message=take, on_decode_error=leave_out)

        def handle(self, method: str, arguments: Any = None) -> Any:
            """Obey a command, or answer why not."""
            reason = refused(method, self.by_monitor, settings) or unfit(method, arguments or {}, queues, self.state)
            if reason:
                logger.warning("Refused the control command %s: %s", method, reason)
                return {"error": f"refused: {reason}"}
            return super().handle(method, arguments)

    app.control.mailbox.node_cls = GuardedNode


def refused(method: str, by_monitor: bool, settings: Settings) -> str:
    """Return why a command is not taken from who gave it, or nothing if it is."""
    info = Panel.meta.get(method) or next((info for info in Panel.meta.values() if info.alias == method), None)
    if by_monitor:
        tells = info is not None and info.type == "inspect" and method not in NOT_HARMLESS
        if not tells and method not in HARMLESS and method not in settings.monitor_commands:
            return f"monitoring is read-only; add the command to {PREFIX}MONITOR_COMMANDS, or run it with celery-exec on a worker host"
    elif method in OF_CELERY and method not in settings.control_commands:
        return f"the command is not listed in {PREFIX}CONTROL_COMMANDS"
    return ""


def unfit(method: str, arguments: Mapping[str, Any], queues: set[str], state: Any) -> str:
    """Return what is wrong with the arguments of a command, or nothing."""
    for name, fits in FORMS.get(method, {}).items():
        if name in arguments and not fits(arguments[name]):
            return f"the argument {name} is invalid"
    # The worker's own queues include its direct queue and broadcast queues.
    if method in ("add_consumer", "cancel_consumer") and arguments.get("queue") not in queues | set(state.app.amqp.queues):
        return f"the queue is not declared in {PREFIX}QUEUES"
    size = max(arguments.get(name) or 0 for name in FORMS[method]) if method in ("pool_grow", "autoscale") else 0
    if size > MOST_PROCESSES and not state.consumer.pool.is_green:
        return f"one command can add at most {MOST_PROCESSES} processes"
    if method == "pool_shrink" and arguments.get("n", 1) >= state.consumer.pool.num_processes:
        return "the pool must keep at least one process"
    return ""
