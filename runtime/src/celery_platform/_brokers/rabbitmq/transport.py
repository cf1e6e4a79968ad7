"""kombu's transport for RabbitMQ, with guards for defects of kombu 5.7.0 and py-amqp 5.4.2.

Each says which defect it is for, where that is, and when it can go.
"""

from __future__ import annotations

import time
from typing import Any

from amqp import spec
from amqp.exceptions import AccessRefused
from celery import Celery
from kombu import transport
from kombu.transport import pyamqp

from celery_platform._brokers.rabbitmq.channel import Channel, ReplyTimeout, installed
from celery_platform._brokers.rabbitmq.decoding import decode_any_properties
from celery_platform._core import patches, patching
from celery_platform.settings import Settings

#: What the transport's classes below override. If one is no longer there, nothing would call ours.
OVERRIDDEN = (
    (pyamqp.Channel, "basic_consume"),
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


class Connection(ReplyTimeout, pyamqp.Connection):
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
        #: Names of the queues that this connection uses in place of locked ones, by the locked queue's name.
        self.substitutes: dict[str, str] = {}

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
        UnsupportedVersion: if kombu or py-amqp lacks what it overrides.
    """
    if settings.uses_rabbitmq:
        use_transport()
        installed[app] = settings


def use_transport() -> None:
    """Let this process reach RabbitMQ by the transport with the guards.

    Raises:
        UnsupportedVersion: if kombu or py-amqp lacks what it overrides.
    """
    for owner, name in OVERRIDDEN:
        patching.require(owner, name)
    patches.AMQP_PROPERTIES.apply(lambda decoders: decoders | {spec.Basic.CLASS_ID: decode_any_properties})
    for scheme, guarded in {"amqp": Transport, "amqps": SSLTransport}.items():
        transport.TRANSPORT_ALIASES[scheme] = f"{__name__}:{guarded.__name__}"
        # An application that connected while it was imported.
        transport._transport_cache.pop(scheme, None)
