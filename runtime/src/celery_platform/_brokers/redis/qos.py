"""DOCSTRING."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any

from kombu.transport import redis, virtual
from kombu.utils.encoding import bytes_to_str
from kombu.utils.json import dumps, loads

from celery_platform._brokers.redis.keys import RECORD_ROUTE, wake_key
from celery_platform._brokers.redis.lua import RESTORE, pieces
from celery_platform._brokers.redis.message import unreadable_payload
from celery_platform._core.messages import MALFORMED_ERRORS


class QoS(redis.QoS):
    """What a channel has delivered and not yet settled."""

    def append(self, message: Any, delivery_tag: str) -> None:
        """Note a message as unacknowledged; not in Redis where the claim has done so."""
        if message._raw is self.channel._claimed:
            virtual.QoS.append(self, message, delivery_tag)
        else:
            super().append(message, delivery_tag)  # type: ignore[no-untyped-call]
        self.channel.leases.track(delivery_tag)

    def holds(self, delivery_tag: str) -> bool:
        """Tell whether a message is still this worker's, and was not given to another one meanwhile."""
        return bool(self.channel.leases.holds(delivery_tag))

    def ack(self, delivery_tag: str) -> None:
        """Forget a message."""
        self.channel.leases.settle(delivery_tag)
        virtual.QoS.ack(self, delivery_tag)

    def reject(self, delivery_tag: str, requeue: bool = False) -> None:
        """Forget a message, or put it back into its queue."""
        if requeue:
            self.restore_by_tag(delivery_tag, leftmost=True)
        else:
            self.channel.leases.settle(delivery_tag)
        virtual.QoS.ack(self, delivery_tag)

    def restore_unacked(self, client: Any = None) -> None:
        """Put back what this channel holds as it closes.

        But not tasks that still run, as after a lost connection: they are acknowledged when they have ended.
        """
        self._flush()  # type: ignore[no-untyped-call]
        running = _running()
        # Only deliveries.py knows that a task has not started.
        idle = {tag: getattr(message, "started", True) for tag, message in self._delivered.items() if tag not in running}
        self._delivered.clear()
        self.channel.leases.requeue(idle)

    def restore_by_tag(self, tag: str, client: Any = None, leftmost: bool = False, started: bool = True) -> None:
        """Put a message back into its queue."""
        with self.channel.conn_or_acquire(client) as client:
            record = client.hget(self.unacked_key, tag)
            if record:
                self.requeue(tag, record, client, leftmost, started)
            self.channel.leases.held.discard(tag)

    def requeue(self, tag: str, record: bytes, client: Any, leftmost: bool = False, started: bool = True) -> None:
        """Put a message into its queues, before the others or behind them, if its record is still there.

        It is marked as redelivered if its task may have started: a marked one counts as a run that its worker did not survive.
        One that is no JSON, and whose worker died before it was a dead letter, returns as one that is.
        """
        channel = self.channel
        try:
            message, exchange, routing_key = loads(bytes_to_str(record))
            if started:
                # Clients in other languages omit the headers, or write null or [] for them.
                message["headers"] = (message.get("headers") or {}) | {"redelivered": True}
                message["properties"]["delivery_info"]["redelivered"] = True
            priority = 0
            with suppress(OverflowError):
                priority = channel._get_message_priority(message, reverse=False)
            # A record of kombu's transport names an exchange, whose bindings may be gone.
            queues = channel._lookup(exchange, routing_key) or [routing_key]
        except MALFORMED_ERRORS:
            text, _, queue = record[1:].rpartition(RECORD_ROUTE)
            queues, priority = [loads(bytes_to_str(queue[:-1]))], 0
            message = unreadable_payload(text, tag, queues[0])
        keys = [self.unacked_index_key, self.unacked_key]
        for queue in queues:
            keys += [channel._q_for_pri(queue, priority), wake_key(queue)]
        RESTORE.run(client, [channel.global_keyprefix + key for key in keys], tag, int(leftmost), *pieces(dumps(message)))

    def restore_visible(self, *_: Any, **options: Any) -> None:
        """Do nothing, where kombu redelivers what was not acknowledged in time: leases.py does so."""


def _running() -> set[str]:
    """Return the tags of messages whose tasks run in this worker, and will be acknowledged."""
    state = sys.modules.get("celery.worker.state")
    if state is None or not {state.should_stop, state.should_terminate} <= {None, False}:
        # There is no worker, or it stops, and waits for none of them.
        return set()
    return {request.message.delivery_tag for request in tuple(state.active_requests)}
