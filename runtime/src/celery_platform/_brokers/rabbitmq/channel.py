"""DOCSTRING."""

from __future__ import annotations

import logging
import re
import time
from typing import Any
from uuid import uuid4
from weakref import WeakKeyDictionary

from amqp import spec
from amqp.exceptions import MessageNacked, ResourceLocked
from celery import Celery
from kombu.transport import pyamqp

from celery_platform._brokers.errors import TooLarge
from celery_platform._brokers.rabbitmq.decoding import with_valid_routing_key
from celery_platform._core.messages import BROKER_HISTORY
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.rabbitmq_transport")

#: Seconds that RabbitMQ has for an answer, such as that a consumer is cancelled.
REPLY_TIMEOUT = 10
#: Seconds until a message that RabbitMQ refused is sent again.
NACK_INTERVAL = 1
#: Bytes before the properties in their frame: class, weight and size of the body.
CONTENT_HEADER = 12
#: py-amqp's parameters for publishing, in their order (amqp/channel.py, _basic_publish).
PUBLISH_PARAMETERS = ("msg", "exchange", "routing_key", "mandatory", "immediate", "timeout", "confirm_timeout", "argsig")
#: The name of an event receiver's queue, unless the application chose the receiver's ID.
EVENT_QUEUE = re.compile(r"(?P<prefix>.+)\.[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
#: The applications that use this transport, with their effective settings.
installed: WeakKeyDictionary[Celery, Settings] = WeakKeyDictionary()


class ReplyTimeout:
    """Waits for what RabbitMQ answers to a command only so long."""

    def wait(self: Any, method: Any, callback: Any = None, timeout: float | None = None, returns_tuple: bool = False) -> Any:
        """Return what RabbitMQ answers, by default within ANSWER_TIMEOUT.

        py-amqp waits for ever (amqp/abstract_channel.py, wait), and with it a worker that is told to stop. Can go when it has a default.

        Raises:
            TimeoutError: if no answer came in time; the connection is of no use then.
        """
        wait, connection = super().wait, self.connection  # type: ignore[misc]
        if method == spec.Basic.Deliver:
            # A delivery is no answer: an empty queue says nothing about the connection.
            return wait(method, callback, timeout, returns_tuple)
        try:
            return wait(method, callback, REPLY_TIMEOUT if timeout is None else timeout, returns_tuple)
        except TimeoutError:
            if connection is not None:
                connection.collect()
            raise


class Message(pyamqp.Message):
    """A message that is acknowledged instead of rejected once it is stored as a dead letter.

    RabbitMQ's dead letter policy would store a rejected message a second time, and a replay would run the task twice.
    """

    is_dead_letter = False

    def reject(self, requeue: bool = False) -> None:
        """Reject the message, or acknowledge it if it is stored as a dead letter."""
        if self.is_dead_letter:
            self.ack()  # type: ignore[no-untyped-call]
        else:
            super().reject(requeue)  # type: ignore[no-untyped-call]


class Channel(ReplyTimeout, pyamqp.Channel):
    """A channel that waits for no answer for ever, and leaves bodies as they are."""

    Message = Message

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        # What some encodings decode, none encodes: no dead letter could keep the body.
        self.auto_decode = False

    @property
    def _declares(self) -> bool:
        # A closed channel has no connection. Its calls must reach py-amqp, which raises the error that makes kombu reconnect.
        return self.connection is None or bool(self.connection.declare)

    def dispatch_method(self, method_sig: Any = None, payload: Any = None, content: Any = None, *, method: Any = None) -> Any:
        """Take a method of the broker; in the routing key of a message, any bytes.

        py-amqp (amqp/serialization.py, loads) wants UTF-8, and raises otherwise as in `decode_any_properties`. Can go with that.
        `method` is the name that `method_sig` had in 0.2.0.
        """
        method_sig = method_sig or method
        if method_sig == spec.Basic.Deliver:
            payload = with_valid_routing_key(payload)
        return super().dispatch_method(method_sig, payload, content)

    def basic_publish_confirm(self, *args: Any, **options: Any) -> Any:
        """Publish a message and wait for its confirmation, at most `confirm_timeout` seconds (default: the connection's).

        py-amqp waits for ever (amqp/channel.py, basic_publish_confirm) unless each caller says how long, and then does
        not close the channel: a late confirmation is taken for the next message's. So is that of a message that RabbitMQ
        gives back since no queue takes it. Can go when it has a default, and waits for that confirmation, too.

        A task that expires is left to its worker, which tells so: RabbitMQ would make a dead letter of it. Can go when
        Celery (celery/app/base.py, send_task) does not tell both, or a policy can keep it from dead letters.

        No message is published with the history of an earlier delivery, which a retry copies before Celery 5.6.3. RabbitMQ 3 takes
        a second pass through a delay queue for a cycle: it holds the message for ever, and after 32 of them, all others in that
        queue. Can go with support for RabbitMQ 3.

        Raises:
            TimeoutError: if none came in time; kombu takes that for a lost connection, and tries again.
            amqp.exceptions.MessageNacked: if the queue does not take it, say for lack of a majority; kombu tries again.
            amqp.exceptions.ChannelError: if it is mandatory (queues.py), and there is no queue for it.
            TooLarge: if its headers do not fit into one frame. RabbitMQ would close the connection, and kombu try again.
        """
        options = _publish_options(args, options)
        message, confirm_timeout = options.pop("msg"), options.pop("confirm_timeout", None)
        headers = message.properties.get("application_headers") or {}
        if not headers.keys().isdisjoint(BROKER_HISTORY):
            message.properties["application_headers"] = {name: value for name, value in headers.items() if name not in BROKER_HISTORY}
        if "task" in headers:
            message.properties.pop("expiration", None)
        if self.connection is not None and "exchange" in options:
            options["exchange"] = self.connection.entrances.get(options["exchange"], options["exchange"])
        if self.connection is not None and (size := CONTENT_HEADER + len(message._serialize_properties())) > self.connection.frame_max:
            raise TooLarge(f"The message headers ({size} bytes) exceed RabbitMQ's frame_max of {self.connection.frame_max} bytes")
        # Without a connection, py-amqp raises what kombu connects again for.
        timeout = confirm_timeout or options.get("timeout") or getattr(self.connection, "confirm_timeout", None)
        returned: list[Exception] = []

        def note(error: Exception, *_: Any) -> None:
            returned.append(error)

        # As in py-amqp, a handler of the application (kombu's `on_return`) replaces the exception.
        if not self.events["basic_return"]:
            self.events["basic_return"].add(note)
        try:
            result = super().basic_publish_confirm(message, confirm_timeout=timeout, **options)
        except MessageNacked:
            # kombu tries again at once, and each time with a new connection.
            time.sleep(NACK_INTERVAL)
            raise MessageNacked("RabbitMQ refused the message: the queue is full or has lost its quorum") from None
        finally:
            self.events["basic_return"].discard(note)
        if returned:
            raise returned[0]
        return result

    def exchange_declare(self, exchange: str, type: str, passive: bool = False, durable: bool = False, *args: Any, **options: Any) -> Any:
        """Declare an exchange that is not durable; others are there."""
        if self._declares or passive or not durable:
            return super().exchange_declare(exchange, type, passive, durable, *args, **options)
        return None

    def exchange_bind(self, *arguments: Any, **options: Any) -> Any:
        """Bind nothing if all bindings of exchanges are there."""
        return super().exchange_bind(*arguments, **options) if self._declares else None

    def queue_declare(
        self, queue: str = "", passive: bool = False, durable: bool = False, exclusive: bool = False, *args: Any, **options: Any
    ) -> Any:
        """Declare a queue that is not durable; see that others are there.

        Celery's queues for remote control and events are always exclusive. RabbitMQ 4.3 rejects a queue that is neither durable nor
        exclusive, which is how Celery declares them before 5.7.

        Raises:
            amqp.exceptions.NotFound: if one is not.
        """
        connection = self.connection
        if connection is not None and not durable and _has_one_reader(queue):
            if not passive:
                return self._declare_exclusive(queue, *args, **options)
            queue = self._real_name(queue)
        passive = passive or (durable and not self._declares)
        declared = super().queue_declare(queue, passive, durable, exclusive, *args, **options)
        if not passive:
            # With `nowait` there is no reply. An empty name refers to the channel's last declared queue.
            connection.own.update({queue, declared.queue} if declared else {queue})
        return declared

    def _declare_exclusive(
        self, queue: str, auto_delete: bool = True, nowait: bool = False, arguments: Any = None, *args: Any, **options: Any
    ) -> Any:
        """Declare an exclusive queue, under a substitute name if another connection has the queue.

        A worker's mailbox outlives a crashed host or a broken connection until RabbitMQ misses the heartbeats, and workers of earlier
        releases declare it as shared. Messages are routed by bindings, so any name receives them.
        """
        connection = self.connection
        # A refusal closes the channel, which would cancel the consumers on this one.
        with connection.channel() as spare:

            def declare(name: str) -> Any:
                return pyamqp.Channel.queue_declare(spare, name, False, False, True, auto_delete, False, arguments, *args, **options)

            try:
                declared = declare(self._real_name(queue))
            except ResourceLocked:
                # Permissions and policies match both ends of the name.
                first, _, rest = queue.partition(".")
                connection.substitutes[queue] = f"{first}.{uuid4().hex[:12]}.{rest}"
                declared = declare(connection.substitutes[queue])
                logger.warning(
                    "The queue %s belongs to another connection, so %s is used instead. This is normal after a crash or a lost "
                    "connection. Otherwise, check that every worker has a unique name",
                    queue,
                    declared.queue,
                )
        connection.own.add(declared.queue)
        return None if nowait else declared

    def _real_name(self, queue: str) -> str:
        return queue if self.connection is None else str(self.connection.substitutes.get(queue, queue))

    def queue_bind(self, queue: str, *arguments: Any, **options: Any) -> Any:
        """Bind a queue that is this connection's own; others are bound."""
        queue = self._real_name(queue)
        return super().queue_bind(queue, *arguments, **options) if self._declares or queue in self.connection.own else None

    def basic_consume(self, queue: str = "", *arguments: Any, **options: Any) -> Any:
        """Consume from a queue, or from its substitute."""
        return super().basic_consume(self._real_name(queue), *arguments, **options)


def _publish_options(args: tuple[Any, ...], options: dict[str, Any]) -> dict[str, Any]:
    """Return all arguments of a publish by py-amqp's names. `message` is the name that `msg` had in 0.2.0."""
    named = dict(zip(PUBLISH_PARAMETERS, args, strict=False))
    options = {"msg" if name == "message" else name: value for name, value in options.items()}
    if len(named) < len(args) or named.keys() & options.keys() or "msg" not in named | options:
        raise TypeError(f"basic_publish() takes a message, and each of these arguments at most once: {', '.join(PUBLISH_PARAMETERS)}")
    return named | options


def _has_one_reader(queue: str) -> bool:
    """Return whether a queue is a mailbox, a reply queue or an event queue of Celery. The application may share any other queue."""
    if queue.endswith(".pidbox"):
        return True
    events = EVENT_QUEUE.fullmatch(queue)
    return events is not None and events["prefix"] in {"celeryev", *(app.conf.event_queue_prefix for app in list(installed))}
