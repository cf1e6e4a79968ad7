"""kombu's transport for RabbitMQ, with guards for defects of kombu 5.7.0 and py-amqp 5.4.2.

Each says which defect it is for, where that is, and when it can go.
"""

from __future__ import annotations

import logging
import time
from typing import Any

from amqp import serialization, spec
from amqp.exceptions import AccessRefused, MessageNacked
from celery import Celery
from kombu import transport
from kombu.transport import pyamqp

from celery_platform.messages import BROKER_HISTORY, MOST_NESTED, UNREADABLE, is_plain
from celery_platform.refusals import TooLarge
from celery_platform.settings import Settings

logger = logging.getLogger(__name__)

#: What the transport's classes below override. If one is no longer there, nothing would call ours.
OVERRIDDEN = (
    (pyamqp.Channel, "basic_publish_confirm"),
    (pyamqp.Channel, "dispatch_method"),
    (pyamqp.Channel, "exchange_bind"),
    (pyamqp.Channel, "exchange_declare"),
    (pyamqp.Channel, "queue_bind"),
    (pyamqp.Channel, "queue_declare"),
    (pyamqp.Channel, "wait"),
    (pyamqp.Connection, "drain_events"),
    (pyamqp.Connection, "wait"),
    (pyamqp.Connection, "blocking_read"),
    (pyamqp.Transport, "establish_connection"),
)
#: Header with the properties of a message as RabbitMQ sent them, where they cannot be read.
RAW_PROPERTIES = "celery_platform_raw_properties"
#: Seconds that RabbitMQ has for an answer, such as that a consumer is cancelled.
ANSWER_TIMEOUT = 10
#: Seconds until a message that RabbitMQ refused is sent again.
NACK_INTERVAL = 1
#: Bytes before the properties in their frame: class, weight and size of the body.
CONTENT_HEADER = 12
decode_properties = serialization.PROPERTY_CLASSES[spec.Basic.CLASS_ID]


def decode_any_properties(buffer: Any, offset: int) -> tuple[dict[str, Any], int]:
    """Return the properties of a message, its headers among them; where they cannot be read, as ones that make it a dead letter.

    py-amqp (amqp/serialization.py, _read_item) reads tables in tables as deep as they are, and times that no clock has. What it raises
    then ends the worker or its connection, and each next one's, since the message is not acknowledged. Can go when it does not raise.
    """
    try:
        properties, end = decode_properties(buffer, offset)
        if not is_plain(properties):
            raise ValueError(f"A header name is not a string, or headers are nested more than {MOST_NESTED} levels deep")
    except Exception as error:
        logger.error("Cannot decode the properties of a message: %s: %s", type(error).__name__, error)
        raw = bytes(buffer[offset:])
        return {"content_type": UNREADABLE, "content_encoding": "binary", "application_headers": {RAW_PROPERTIES: raw}}, len(buffer)
    return properties, end


class _Waiting:
    """Waits for what RabbitMQ answers to a command only so long."""

    def wait(self: Any, method: Any, callback: Any = None, timeout: float | None = None, returns_tuple: bool = False) -> Any:
        """Return what RabbitMQ answers, by default within ANSWER_TIMEOUT.

        py-amqp waits for ever (amqp/abstract_channel.py, wait), and with it a worker that is told to stop. Can go when it has a default.

        Raises:
            TimeoutError: if no answer came in time; the connection is of no use then.
        """
        connection = self.connection
        try:
            return super().wait(method, callback, timeout or ANSWER_TIMEOUT, returns_tuple)  # type: ignore[misc]
        except TimeoutError:
            if connection is not None:
                connection.collect()
            raise


class Channel(_Waiting, pyamqp.Channel):
    """A channel that waits for no answer for ever, and leaves bodies as they are."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        # What some encodings decode, none encodes: no dead letter could keep the body.
        super().__init__(*arguments, **options | {"auto_decode": False})

    def dispatch_method(self, method: tuple[int, int], payload: Any, content: Any) -> Any:
        """Take a method of the broker; in the routing key of a message, any bytes.

        py-amqp (amqp/serialization.py, loads) wants UTF-8, and raises otherwise as in `decode_any_properties`. Can go with that.
        """
        if method == spec.Basic.Deliver:
            payload = _with_text(payload)
        return super().dispatch_method(method, payload, content)

    def basic_publish_confirm(self, message: Any, *args: Any, confirm_timeout: float | None = None, **options: Any) -> Any:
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

        self.events["basic_return"].add(note)
        try:
            result = super().basic_publish_confirm(message, *args, confirm_timeout=timeout, **options)
        except MessageNacked:
            # kombu tries again at once, and each time with a new connection.
            time.sleep(NACK_INTERVAL)
            raise MessageNacked("RabbitMQ refused the message: the queue is full or has lost its quorum") from None
        finally:
            self.events["basic_return"].discard(note)
        if returned:
            raise returned[0]
        return result

    def exchange_declare(self, exchange: str, type: str, passive: bool = False, durable: bool = False, **options: Any) -> Any:
        """Declare an exchange that is not durable; others are there."""
        if self.connection.declare or passive or not durable:
            return super().exchange_declare(exchange, type, passive, durable, **options)
        return None

    def exchange_bind(self, *arguments: Any, **options: Any) -> Any:
        """Bind nothing if all bindings of exchanges are there."""
        return super().exchange_bind(*arguments, **options) if self.connection.declare else None

    def queue_declare(self, queue: str = "", passive: bool = False, durable: bool = False, **options: Any) -> Any:
        """Declare a queue that is not durable; see that others are there.

        Raises:
            amqp.exceptions.NotFound: if one is not.
        """
        passive = passive or (durable and not self.connection.declare)
        declared = super().queue_declare(queue, passive, durable, **options)
        if not passive:
            self.connection.own.add(queue or declared.queue)
        return declared

    def queue_bind(self, queue: str, *arguments: Any, **options: Any) -> Any:
        """Bind a queue that is this connection's own; others are bound."""
        return super().queue_bind(queue, *arguments, **options) if self.connection.declare or queue in self.connection.own else None


def _with_text(payload: Any) -> Any:
    """Return the arguments of `basic.deliver` with their last one, the routing key, in UTF-8."""
    # Before it: class and method, the consumer's tag and its length, the message's tag, a bit, the exchange and its length, a length.
    exchange = 4 + 1 + payload[4] + 8 + 1
    start = exchange + 1 + payload[exchange] + 1
    key = bytes(payload[start:])
    try:
        key.decode()
    except UnicodeDecodeError:
        return bytes(payload[:start]) + bytes(byte if byte < 128 else ord("?") for byte in key)
    return payload


class Connection(_Waiting, pyamqp.Connection):
    """A connection whose timeouts are those of what is waited for."""

    Channel = Channel

    def __init__(
        self,
        *args: Any,
        confirm_timeout: float | None = None,
        declare: bool = True,
        entrances: dict[str, str] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(*args, **options)
        self.confirm_timeout = confirm_timeout
        #: False: RabbitMQ has all durable queues, exchanges and bindings already, and this user may not declare any.
        self.declare = declare
        #: Exchanges to send to, by the names of those that Celery means (queues.py).
        self.entrances = entrances or {}
        #: Queues that are this connection's own.
        self.own: set[str] = set()

    def drain_events(self, timeout: float | None = None) -> None:
        """Wait for a method of the broker, at most `timeout` seconds.

        In py-amqp (amqp/connection.py, drain_events) each of the broker's heartbeats starts the timeout anew, so a
        broker that lives but does not answer is waited for for ever. Can go when it keeps a deadline.

        Raises:
            TimeoutError: if none came in time.
        """
        if not timeout:
            super().drain_events(timeout)
            return
        end = time.monotonic() + timeout
        while not self.blocking_read(timeout):
            timeout = end - time.monotonic()
            if timeout <= 0:
                raise TimeoutError("Timed out waiting for RabbitMQ")


class Transport(pyamqp.Transport):
    """kombu's transport for RabbitMQ, with the guards."""

    Connection = Connection

    def establish_connection(self) -> Any:
        """Connect, with the previous password where the new one is refused.

        Raises:
            AccessRefused: if RabbitMQ takes neither (amqp.exceptions).
        """
        client: Any = self.client
        previous = (client.transport_options or {}).get("previous_password")
        try:
            return self._connect(client.password)
        except AccessRefused:
            if not previous:
                raise
            return self._connect(previous)

    def _connect(self, password: str) -> Any:
        """Connect, and leave `server_hostname: None` as it is: each host is verified against its own name.

        kombu (kombu/transport/pyamqp.py, establish_connection) writes the first host's name over it, into the dictionary
        that all connections share. Can go when kombu copies that.
        """
        client: Any = self.client
        kept = client.ssl, client.password
        client.password = password
        if isinstance(client.ssl, dict):
            client.ssl = dict(client.ssl)
        try:
            return super().establish_connection()  # type: ignore[no-untyped-call]
        finally:
            client.ssl, client.password = kept


class SSLTransport(Transport, pyamqp.SSLTransport):
    """The same, with TLS."""


def install(app: Celery, settings: Settings) -> None:
    """Let an application reach RabbitMQ by this transport, if that is its broker.

    Raises:
        RuntimeError: if kombu or py-amqp lacks what it overrides.
    """
    if settings.uses_rabbitmq:
        use_transport()


def use_transport() -> None:
    """Let this process reach RabbitMQ by the transport with the guards.

    Raises:
        RuntimeError: if kombu or py-amqp lacks what it overrides.
    """
    for owner, name in OVERRIDDEN:
        if not hasattr(owner, name):
            raise RuntimeError(
                f"{owner.__module__}.{owner.__name__} has no {name}: the installed kombu or py-amqp version is not supported"
            )
    serialization.PROPERTY_CLASSES[spec.Basic.CLASS_ID] = decode_any_properties
    for scheme, guarded in {"amqp": Transport, "amqps": SSLTransport}.items():
        transport.TRANSPORT_ALIASES[scheme] = f"{__name__}:{guarded.__name__}"
        # An application that connected while it was imported.
        transport._transport_cache.pop(scheme, None)
