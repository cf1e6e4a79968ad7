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
from copy import copy
from typing import Any

from celery import Celery
from celery.worker.control import Panel
from kombu import pidbox

from celery_platform._control.validation import argument_problem, parse_command
from celery_platform._core.messages import MAX_NAME_LENGTH, is_number
from celery_platform.settings import PREFIX, Settings

logger = logging.getLogger("celery_platform.remote_control")


#: What the names of the mailbox of monitors end with, before `.pidbox`; Celery's own is `celery` (control_exchange).
MONITOR_NAMESPACE = "inspect"
#: What any monitor may ask for beside what Celery calls `inspect`: following events begins with these.
MONITOR_COMMANDS = frozenset({"heartbeat", "enable_events"})
#: Of the type `inspect`, but `hello` revokes the tasks that it names, and `objgraph` writes files.
UNSAFE_INSPECT_COMMANDS = frozenset({"hello", "objgraph"})
#: Celery's own commands that change something; others are the application's, which knows what it made them for.
BUILT_IN_COMMANDS = frozenset(
    name for name, info in Panel.meta.items() if info.type == "control" and Panel.data[name].__module__ == "celery.worker.control"
)


def monitor_mailbox(mailbox: Any) -> Any:
    """Return the mailbox of monitors, otherwise like another one."""
    own = copy(mailbox)
    own.namespace = MONITOR_NAMESPACE
    own.exchange, own.reply_exchange = own._get_exchange(MONITOR_NAMESPACE, own.type), own._get_reply_exchange(MONITOR_NAMESPACE)
    return own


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

    class GuardedNode(base):
        #: Who gave the command that is being obeyed.
        by_monitor = False

        def listen(self, channel: Any = None, callback: Any = None) -> Mailboxes:
            callback = callback or self.handle_message
            mailboxes = (self.mailbox, False), (monitor_mailbox(self.mailbox), True)
            return Mailboxes([self._consumer(mailbox, by_monitor, channel or self.channel, callback) for mailbox, by_monitor in mailboxes])

        def _consumer(self, mailbox: Any, by_monitor: bool, channel: Any, callback: Any) -> Any:
            def take(message: Any) -> None:
                try:
                    command = parse_command(message, mailbox)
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
                    "Ignored a control message on %s: %s: %s", mailbox.exchange.name, type(error).__name__, str(error)[:MAX_NAME_LENGTH]
                )

            node = pidbox.Node(self.hostname, mailbox=mailbox)
            return node.Consumer(channel, accept=["json"], on_message=take, on_decode_error=leave_out)

        def handle(self, method: str, arguments: Any = None) -> Any:
            """Obey a command, or answer why not."""
            reason = refusal_reason(method, self.by_monitor, settings) or argument_problem(method, arguments or {}, queues, self.state)
            if reason:
                logger.warning("Refused the control command %s: %s", method, reason)
                return {"error": f"refused: {reason}"}
            return super().handle(method, arguments)

    app.control.mailbox.node_cls = GuardedNode


def refusal_reason(method: str, by_monitor: bool, settings: Settings) -> str:
    """Return why a command is not taken from who gave it, or nothing if it is."""
    info = Panel.meta.get(method) or next((info for info in Panel.meta.values() if info.alias == method), None)
    if by_monitor:
        tells = info is not None and info.type == "inspect" and method not in UNSAFE_INSPECT_COMMANDS
        if not tells and method not in MONITOR_COMMANDS and method not in settings.monitor_commands:
            return f"monitoring is read-only; add the command to {PREFIX}MONITOR_COMMANDS, or run it with celery-exec on a worker host"
    elif method in BUILT_IN_COMMANDS and method not in settings.control_commands:
        return f"the command is not listed in {PREFIX}CONTROL_COMMANDS"
    return ""
