"""kombu's Redis transport without its loss window, with leases, scheduled tasks, and publishes that replicas confirm.

kombu takes a message off its list first and records it as unacknowledged afterwards; a worker killed in between loses
it. Here a script on the server does both at once. Lists, records and acknowledgements are kombu's, so workers and producers
on kombu's own transport can share the broker. A record is kept under a tag that is new with each claim, not the sender's:
only Python parses what a sender wrote. Measurements: benchmarks/redis_transport.py.

What a worker holds is its own for as long as it renews its lease (leases.py). A task with a time to come waits in the broker.

A script cannot block. When it finds nothing, the worker waits for a wake-up that producers on this transport send with
each message. kombu's own send none. Once a message came without one, the worker looks for others every POLL_INTERVAL for a while.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import replace
from importlib.metadata import version
from typing import Any
from uuid import uuid4

from celery import Celery
from kombu import transport as transports
from kombu.utils.encoding import str_to_bytes
from kombu.utils.json import dumps
from redis import exceptions

from celery_platform._brokers.errors import Unconfirmed
from celery_platform._brokers.redis.consuming import ConsumingChannel
from celery_platform._brokers.redis.control import Mailbox
from celery_platform._brokers.redis.message import unreadable_payload
from celery_platform._brokers.redis.producing import PublishingChannel
from celery_platform._brokers.redis.scheduling import ReleaseDue
from celery_platform._compat import kombu_redis, mailbox
from celery_platform._core.messages import MALFORMED_ERRORS
from celery_platform.exceptions import BadSettings
from celery_platform.settings import PREFIX, Settings

logger = logging.getLogger("celery_platform.redis_transport")


#: Versions of kombu whose internals this is proven with; with others, kombu's own transport carries the tasks. A new one: run
#: its tests and benchmark, then add it. From 5.4.0 to 5.6.2, kombu's transport changed in details alone.
SUPPORTED_KOMBU = ("5.4.0", "5.4.1", "5.4.2", "5.5.0", "5.5.1", "5.5.2", "5.5.3", "5.5.4", "5.6.0", "5.6.1", "5.6.2", "5.7.0")


OPTIONS = ("confirm_replicas", "confirm_timeout", "lease", "schedules")


class Channel(ConsumingChannel, PublishingChannel, kombu_redis.Channel):
    """A channel to one Redis."""

    from_transport_options = kombu_redis.Channel.from_transport_options + OPTIONS


class SentinelChannel(ConsumingChannel, PublishingChannel, kombu_redis.SentinelChannel):
    """A channel to the master that Sentinel names."""

    from_transport_options = kombu_redis.SentinelChannel.from_transport_options + OPTIONS


class _Transport:
    #: After these, kombu tries again to publish as often as its policy says, with a new connection or without. A transport
    #: that does not name them is given up at the second error in a row, as in a failover that takes its time.
    recoverable_connection_errors = kombu_redis.Transport.connection_errors
    recoverable_channel_errors = (Unconfirmed,)
    #: After these, a worker connects again. It binds its queues then, which Redis refuses for a second after each failover.
    connection_errors = (*kombu_redis.Transport.connection_errors, Unconfirmed)

    def establish_connection(self: Any) -> Any:
        """Connect.

        Raises:
            RuntimeError: if it is a Redis Cluster, where a script cannot use the keys of several queues.
        """
        connection = super().establish_connection()  # type: ignore[misc]
        # Some providers, and users with fewer rights, have no INFO, or not all of it.
        with suppress(exceptions.ResponseError):
            if self._avail_channels[-1].client.info("cluster").get("cluster_enabled"):
                raise RuntimeError("The broker is a Redis Cluster, which kombu cannot use. Use a single Redis server or Sentinel.")
        return connection

    def _deliver(self, message: Any, queue: str) -> None:
        """Give a message to its consumer; what was published to all who listen and is no message is one that cannot be read."""
        try:
            _ = message["properties"]["delivery_tag"], message["properties"]["delivery_info"]["routing_key"]
        except MALFORMED_ERRORS:
            message = unreadable_payload(str_to_bytes(dumps(message)), str(uuid4()), queue)
        super()._deliver(message, queue)  # type: ignore[misc]

    @property
    def supports_batch_publish(self: Any) -> bool:
        """See the channel's."""
        return not self.client.transport_options.get("confirm_replicas") and bool(super().supports_batch_publish)  # type: ignore[misc]


class Transport(_Transport, kombu_redis.Transport):
    """For redis:// and rediss://."""

    Channel = Channel


class SentinelTransport(_Transport, kombu_redis.SentinelTransport):
    """For sentinel://."""

    Channel = SentinelChannel
    # A master without its replicas may not be the master any more: connecting again asks Sentinel who is.
    recoverable_connection_errors = (*kombu_redis.Transport.connection_errors, Unconfirmed)


ALIASES = {"redis": Transport, "rediss": Transport, "sentinel": SentinelTransport}


def is_installed() -> bool:
    """Tell whether the URLs of Redis mean this transport in this process."""
    return transports.TRANSPORT_ALIASES["redis"].startswith(__name__)


def install(app: Celery, settings: Settings) -> None:
    """Let the URLs of Redis and Sentinel mean this transport, in this process.

    Not by `broker_transport`: on a failover to the next of several URLs, kombu goes by their scheme again.

    With a version of kombu that this is not proven with, they go on to mean kombu's own, with a warning.

    Raises:
        BadSettings: if kombu's version is not one that this is proven with, and the settings ask for this one by name, or do not fit
            kombu's own.
    """
    if not settings.uses_redis_broker:
        return
    if settings.redis_transport == "kombu":
        app.steps["consumer"].add(ReleaseDue)
        return
    if (found := version("kombu")) not in SUPPORTED_KOMBU:
        told = f"the atomic transport supports kombu {', '.join(SUPPORTED_KOMBU)}, but {found} is installed"
        if "redis_transport" in settings.given:
            raise BadSettings(f"{PREFIX}REDIS_TRANSPORT cannot be atomic, because {told}. Set it to kombu.")
        # That one has rules of its own.
        install(app, replace(settings, redis_transport="kombu", confirm_replicas=0))
        logger.warning(
            "Falling back to kombu's Redis transport: %s. A killed worker may lose a message, and publishing does not "
            "wait for replicas. Set %sREDIS_TRANSPORT=kombu to silence this warning.",
            told,
            PREFIX,
        )
        return
    for scheme, transport in ALIASES.items():
        transports.TRANSPORT_ALIASES[scheme] = f"{__name__}:{transport.__name__}"
        transports._transport_cache.pop(scheme, None)
    mailbox.change(app, __class__=Mailbox)
