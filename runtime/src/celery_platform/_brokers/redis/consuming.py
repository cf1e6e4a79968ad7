"""DOCSTRING."""

from __future__ import annotations

import logging
import math
import time
from contextlib import suppress
from queue import Empty
from typing import Any
from uuid import uuid4

from kombu.utils.encoding import bytes_to_str
from kombu.utils.json import dumps
from redis import exceptions

from celery_platform._brokers.errors import REFUSED_WAIT, is_transient_write_error
from celery_platform._brokers.redis.keys import RECORD_ROUTE, claim_keys, wake_key
from celery_platform._brokers.redis.leases import LOG_INTERVAL, Leases
from celery_platform._brokers.redis.lua import CLAIM
from celery_platform._brokers.redis.message import Message, parse_payload
from celery_platform._brokers.redis.priorities import use_all_lists
from celery_platform._brokers.redis.qos import QoS

logger = logging.getLogger("celery_platform.redis_transport")

#: Seconds until an idle worker looks for messages that came without a wake-up; and while others may send such, and for answers.
IDLE_WAIT = 3
POLL_INTERVAL = 0.1
#: Seconds since its start, and since the latest message without a wake-up, until a worker expects no such message.
POLL_AT_START, POLL_FOR = 60, 3600
#: Seconds that it waits at least: Redis takes 0 for ever.
MIN_WAIT = 0.001


class ConsumingChannel:
    """The consuming half of a channel: claims messages with a script, where kombu sends BRPOP."""

    Message = Message
    QoS = QoS
    #: Seconds for which a message is a worker's that has taken it and does not renew its lease.
    lease = 15
    #: The command to send next, or being answered, if it is not a claim.
    _wait: list[Any] | None = None
    #: The tag of the latest claim, and when it was sent (time.monotonic).
    _tag = ""
    claimed_at = -math.inf
    #: The payload that is being delivered, already recorded as unacknowledged.
    _claimed: Any = None
    _refused_at = -math.inf
    #: Whether no wake-up came before the latest claim.
    _unwoken = False

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._poll_until = time.monotonic() + POLL_AT_START
        self._no_ack: set[str] = set()
        self.leases = Leases(self)
        super().__init__(*arguments, **options)
        use_all_lists(self)
        # From which kombu reckons when a reply is overdue, and the connection half open.
        self.brpop_timeout = IDLE_WAIT

    def basic_consume(self: Any, queue: str, no_ack: bool = False, *arguments: Any, **options: Any) -> Any:
        """Consume from a queue; remember whether its messages are acknowledged, or records of others would be left for ever."""
        (self._no_ack.add if no_ack else self._no_ack.discard)(queue)
        consumer = super().basic_consume(queue, no_ack, *arguments, **options)  # type: ignore[misc]
        if not no_ack:
            self.leases.start()
        return consumer

    def basic_get(self: Any, queue: str, no_ack: bool = False, **_: Any) -> Any:
        """Return the next message of a queue, or None if there is none."""
        with self.conn_or_acquire() as client:
            keys, arguments = self._claim([queue], no_ack)
            reply = CLAIM.run(client, keys, *arguments)
        if not isinstance(reply, list):
            return None
        self._claimed = parse_payload(reply[1], self._tag, queue)
        try:
            message = self.Message(self._claimed, channel=self)
            if not no_ack:
                self.qos.append(message, message.delivery_tag)
        finally:
            self._claimed = None
        return message

    def _brpop_start(self: Any, timeout: Any = None) -> None:
        """Send a claim or a wait, where kombu sends its BRPOP."""
        queues = self._queue_cycle.consume(len(self.active_queues))
        if not queues:
            return
        connection = self._in_poll = self.client.connection
        self._brpop_sent_at = time.monotonic()
        if self._wait:
            command = self._wait
        else:
            keys, arguments = self._claim(queues)
            command = CLAIM.command(keys, *arguments)
        # Without redis-py's own health check, which may reconnect where the event loop does not see it. A connection
        # that is half open is found by kombu's check of an overdue reply.
        connection.send_command(*command, check_health=False)

    def _claim(self: Any, queues: list[str], no_ack: bool = False) -> tuple[list[str], list[Any]]:
        """Return the keys and the arguments of the next claim."""
        self._tag, self.claimed_at = str(uuid4()), time.monotonic()
        keys = [self.global_keyprefix + self.unacked_index_key, self.global_keyprefix + self.unacked_key]
        for queue in queues:
            keys += claim_keys(self.global_keyprefix, queue, self.sep)
        unrecorded = set(queues) if no_ack or not self.ack_emulation else self._no_ack
        where = [b"" if queue in unrecorded else RECORD_ROUTE + dumps(queue).encode() + b"]" for queue in queues]
        return keys, [len(queues), self._tag, self.lease - self.visibility_timeout, *where]

    def _brpop_read(self: Any, **_: Any) -> bool:
        """Read the reply to a claim or a wait, where kombu reads that to its BRPOP."""
        waited, self._wait = self._wait, None
        try:
            reply = self._reply(self.client.connection)
            if waited or not isinstance(reply, list):
                if waited:
                    self._unwoken = reply is None and waited[-1] in (IDLE_WAIT, POLL_INTERVAL)
                elif reply is not False:
                    polls = time.monotonic() < self._poll_until or not self._no_ack.isdisjoint(self.active_queues)
                    wait = POLL_INTERVAL if polls else IDLE_WAIT
                    wait = wait if reply is None else min(wait, max(MIN_WAIT, float(reply)))
                    self._wait = ["BZPOPMIN", *(self.global_keyprefix + wake_key(queue) for queue in self.active_queues), wait]
                raise Empty
            if self._unwoken:
                self._unwoken, self._poll_until = False, time.monotonic() + POLL_FOR
            key, item = reply
            queue = bytes_to_str(key)[len(self.global_keyprefix) :]
            self._queue_cycle.rotate(queue)
            payload = self._claimed = parse_payload(item, self._tag, queue)
            self.connection._deliver(payload, queue)
            return True
        finally:
            self._in_poll = self._claimed = None
            # As kombu does: only while no command is under way can new credentials be sent.
            self._flush_brpop_reauth()

    def _reply(self: Any, connection: Any) -> Any:
        """Return what Redis answers: None if there is nothing, False if the same has to be asked again."""
        try:
            return connection.read_response()
        except exceptions.NoScriptError:
            # A server that has restarted, or a replica that was promoted.
            connection.send_command("SCRIPT LOAD", CLAIM.text, check_health=False)
            connection.read_response()
            return False
        except self.connection_errors:
            connection.disconnect()
            raise
        except exceptions.ResponseError as error:
            if not is_transient_write_error(error):
                raise
            if time.monotonic() - self._refused_at > LOG_INTERVAL:
                self._refused_at = time.monotonic()
                logger.error("Cannot fetch tasks from one or more Redis queues: %s", error)
            # kombu would end the worker. This waits on any server, for more replicas than there are.
            self._wait = ["WAIT", 2**31 - 1, round(REFUSED_WAIT * 1000)]
            return False

    def close(self: Any) -> None:
        """Close. In kombu's own, a reply that was under way and is lost leaves the channel half closed, which ends the worker later."""
        if self._in_poll and self._wait:
            self._in_poll.disconnect()
        if self._in_poll:
            with suppress(Empty, *self.connection_errors):
                self._brpop_read()
        super().close()  # type: ignore[misc]

    def _receive_one(self: Any, client: Any) -> Any:
        """Read what was published to all who listen; JSON that is nested too deep is left out, as kombu leaves out what is none."""
        try:
            return super()._receive_one(client)  # type: ignore[misc]
        except RecursionError as error:
            logger.warning("Cannot decode a broadcast message: %s", error)
            raise Empty from None

    def sweep_bindings(self: Any, *arguments: Any, **options: Any) -> int:
        """Forget what consumers left that were killed. Who only watches may not do so for the application; workers do."""
        try:
            return int(super().sweep_bindings(*arguments, **options))  # type: ignore[misc]
        except exceptions.ResponseError as error:
            logger.debug("Cannot remove all stale queue bindings: %s", error)
            return 0
