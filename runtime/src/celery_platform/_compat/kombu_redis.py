"""kombu's Redis transport, which redis_transport.py builds on: as 5.7 has it, also with kombu 5.4 to 5.6.

Those differ in how they poll: a connection that is half open is never dropped, and a worker can stop consuming after it lost one.
"""

from __future__ import annotations

import logging
import select
import time
from typing import Any

from kombu.transport import redis
from kombu.utils.json import dumps

from celery_platform._core import patches

logger = logging.getLogger("celery_platform.kombu_redis")


class _Poller(redis.MultiChannelPoller):
    """Waits for the replies of all channels."""

    def maybe_restore_messages(self) -> None:
        """Drop connections whose reply is overdue. kombu calls this every ten seconds, and without an event loop when nothing came.

        What it is there for, to give back what lost workers held, leases.py does.
        """
        for channel in self._channels:
            sock = getattr(channel._in_poll, "_sock", None)
            waited = time.monotonic() - channel._brpop_sent_at if sock else 0
            if waited > channel.brpop_timeout + channel.health_check_interval and not _is_readable(sock):
                logger.warning("A Redis poll got no reply for %d seconds. Closing the connection", waited)
                channel._in_poll.disconnect()


def _is_readable(sock: Any) -> bool:
    """Tell whether a socket has something to read, without taking it: the event loop would not learn of it."""
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(0))


class _Channel:
    """What a channel of kombu 5.7 has, and redis_transport.py uses."""

    @property
    def active_queues(self: Any) -> list[str]:
        """The queues that are consumed from, in the order in which they were given."""
        return [queue for queue in dict.fromkeys(self._active_queues) if queue not in self.active_fanout_queues]

    def _flush_brpop_reauth(self) -> None:
        """Do nothing: these versions cannot renew credentials."""

    def _get_publish_topics(self: Any, exchange: str, routing_key: str) -> list[str]:
        return [self._get_publish_topic(exchange, routing_key)]

    def _put(self: Any, queue: str, message: dict[str, Any], _publish_batch: Any) -> None:
        """Add the command that puts a message on its list to a batch."""
        priority = self._get_message_priority(message, reverse=False)
        _publish_batch.add("lpush", self._q_for_pri(queue, priority), dumps(message))


class _Transport:
    #: The event loop may still tell of a socket that was closed.
    connection_errors = (*redis.Transport.connection_errors, KeyError)

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.cycle = _Poller()  # type: ignore[no-untyped-call]

    def register_with_event_loop(self: Any, connection: Any, loop: Any) -> None:
        """Let an event loop poll; go on when a connection is lost, with the next one."""
        super().register_with_event_loop(connection, loop)  # type: ignore[misc]
        cycle = self.cycle

        def forget(lost: Any) -> None:
            for key in [key for key in cycle._chan_to_sock if key[1].connection is lost]:
                del cycle._chan_to_sock[key]
                channel, _, kind = key
                for number in [number for number, polled in cycle._fd_to_chan.items() if polled == (channel, kind)]:
                    loop.remove(number)
                    del cycle._fd_to_chan[number]

        cycle._on_connection_disconnect = forget


Channel: Any = redis.Channel
SentinelChannel: Any = redis.SentinelChannel
Transport: Any = redis.Transport
SentinelTransport: Any = redis.SentinelTransport

if patches.REDIS_KEY_PREFIX.is_needed:
    Channel, SentinelChannel = (type(kind.__name__, (_Channel, kind), {}) for kind in (Channel, SentinelChannel))
    Transport, SentinelTransport = (type(kind.__name__, (_Transport, kind), {}) for kind in (Transport, SentinelTransport))
    # On import, because a program may name the transport class without calling any `install`.
    patches.REDIS_KEY_PREFIX.apply(lambda commands: list(dict.fromkeys([*commands, "PEXPIRE", "ZRANGE"])))
