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
import math
import sys
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from functools import lru_cache, partial
from importlib.metadata import version
from queue import Empty
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

from celery import Celery, bootsteps
from kombu import pidbox
from kombu import transport as transports
from kombu.entity import TRANSIENT_DELIVERY_MODE
from kombu.exceptions import OperationalError
from kombu.transport import redis, virtual
from kombu.utils.encoding import bytes_to_str, str_to_bytes
from kombu.utils.json import dumps, loads
from redis import exceptions
from redis.client import Pipeline

from celery_platform import deprecated, failover, mailbox
from celery_platform import kombu_redis as base
from celery_platform.leases import TELL_INTERVAL, Leases, passes
from celery_platform.lua import CLAIM, RELEASE, RESTORE, SCHEDULE, pieces
from celery_platform.messages import MOST_NESTED, OF_FORM, UNREADABLE, is_plain
from celery_platform.priorities import DEFAULT_STEPS, PRIORITIES, default_step_index, list_key, use_all_lists
from celery_platform.refusals import is_protocol_error, within_redis_limits
from celery_platform.settings import PREFIX, BadSettings, Settings

deprecated.forward(__name__)

logger = logging.getLogger(__name__)

#: Versions of kombu whose internals this is proven with; with others, kombu's own transport carries the tasks. A new one: run
#: its tests and benchmark, then add it. From 5.4.0 to 5.6.2, kombu's transport changed in details alone.
PROVEN = ("5.4.0", "5.4.1", "5.4.2", "5.5.0", "5.5.1", "5.5.2", "5.5.3", "5.5.4", "5.6.0", "5.6.1", "5.6.2", "5.7.0")
#: Seconds until an idle worker looks for messages that came without a wake-up; and while others may send such, and for answers.
IDLE_WAIT = 3
POLL_INTERVAL = 0.1
#: Seconds since its start, and since the latest message without a wake-up, until a worker expects no such message.
POLL_AT_START, POLL_FOR = 60, 3600
#: Seconds that it waits at least: Redis takes 0 for ever.
LEAST_WAIT = 0.001
#: Seconds that the wake-up for a reply is kept, if nobody waits for it.
WAKE_UP_EXPIRES = 60
#: Seconds until the next try of a claim or a publish that Redis refuses for a while.
REFUSED_WAIT = 0.5
#: What separates a message from its queue in a record: an exchange without a name.
RECORD_ROUTE = b',"",'
#: Its `count`: how many heard the latest message that this thread published to all who listen.
listeners = threading.local()


class Unconfirmed(OperationalError):
    """A publish that Redis refused for now, or that too few replicas confirmed in time. It is safe to publish again."""


def _unreadable(text: bytes, tag: str, queue: str) -> dict[str, Any]:
    """Return a message that kombu can take, whose body is one that it cannot."""
    return {
        "body": b64encode(text).decode(),
        "headers": {},
        "content-type": UNREADABLE,
        "content-encoding": "binary",
        "properties": {"body_encoding": "base64", "delivery_tag": tag, "delivery_info": {"exchange": "", "routing_key": queue}},
    }


def _message(text: bytes, tag: str, queue: str) -> dict[str, Any]:
    """Return a message of a queue, under the tag of its claim; the sender's own tag is not looked at."""
    try:
        message: dict[str, Any] = loads(bytes_to_str(text))
        properties = message["properties"]
        delivery = properties["delivery_info"]
        if not (isinstance(delivery["exchange"], str | None) and isinstance(delivery["routing_key"], str | None)):
            raise ValueError("The message has no valid exchange or routing key.")
        if not all(isinstance(message.get(name), str | None) for name in ("body", "content-type", "content-encoding")):
            raise ValueError("The message body, content type or content encoding is not a string.")
        if not is_plain(message):
            raise ValueError(f"The message is nested more than {MOST_NESTED} levels deep.")
        properties["delivery_tag"] = tag
        # Where it was taken from, whatever its sender says: it may be sent there again.
        delivery["routing_key"] = queue
    except OF_FORM:
        return _unreadable(text, tag, queue)
    return message


class Message(virtual.Message):
    """A message; one of an unexpected form is its own body. With kombu's own, it would end the worker, and each next one."""

    def __init__(self, payload: Any, channel: Any = None, **options: Any) -> None:
        try:
            super().__init__(payload, channel=channel, **options)  # type: ignore[no-untyped-call]
        except OF_FORM:
            properties = payload["properties"]
            unreadable = _unreadable(str_to_bytes(dumps(payload)), properties["delivery_tag"], properties["delivery_info"]["routing_key"])
            super().__init__(unreadable, channel=channel, **options)  # type: ignore[no-untyped-call]


class QoS(redis.QoS):
    """What a channel has delivered and not yet settled."""

    def append(self, message: Any, delivery_tag: str) -> None:
        """Note a message as unacknowledged; not in Redis where the claim has done so."""
        if message._raw is self.channel._claimed:
            virtual.QoS.append(self, message, delivery_tag)
        else:
            super().append(message, delivery_tag)  # type: ignore[no-untyped-call]
        self.channel.leases.take(delivery_tag)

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
        self.channel.leases.give_back(idle)

    def restore_by_tag(self, tag: str, client: Any = None, leftmost: bool = False, started: bool = True) -> None:
        """Put a message back into its queue."""
        with self.channel.conn_or_acquire(client) as client:
            record = client.hget(self.unacked_key, tag)
            if record:
                self.give_back(tag, record, client, leftmost, started)
            self.channel.leases.held.discard(tag)

    def give_back(self, tag: str, record: bytes, client: Any, leftmost: bool = False, started: bool = True) -> None:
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
        except OF_FORM:
            text, _, queue = record[1:].rpartition(RECORD_ROUTE)
            queues, priority = [loads(bytes_to_str(queue[:-1]))], 0
            message = _unreadable(text, tag, queues[0])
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


class _Channel:
    """What is ours, for a channel with Sentinel or without."""

    Message = Message
    QoS = QoS

    #: How many replicas must have a message before its publish returns, and how many seconds they have.
    #: Transient messages (delivery_mode 1), as the replies of remote control are, need no confirmation.
    confirm_replicas = 0
    confirm_timeout = 5.0
    #: Seconds for which a message is a worker's that has taken it and does not renew its lease.
    lease = 15
    #: Whether tasks wait in Redis for their time. The workers of others, to whom an application may send, would not find them there.
    schedules = False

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
    _role_checked_at = -math.inf

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._poll_until = time.monotonic() + POLL_AT_START
        self._no_ack: set[str] = set()
        self.leases = Leases(self)
        super().__init__(*arguments, **options)
        use_all_lists(self)
        # From which kombu reckons when a reply is overdue, and the connection half open.
        self.brpop_timeout = IDLE_WAIT

    # --- Consuming ---

    def basic_consume(self: Any, queue: str, no_ack: bool = False, *arguments: Any, **options: Any) -> Any:
        """Consume from a queue; remember whether its messages are acknowledged, or records of others would be left for ever."""
        (self._no_ack.add if no_ack else self._no_ack.discard)(queue)
        consumer = super().basic_consume(queue, no_ack, *arguments, **options)  # type: ignore[misc]
        if not no_ack:
            self.leases.keep()
        return consumer

    def basic_get(self: Any, queue: str, no_ack: bool = False, **_: Any) -> Any:
        """Return the next message of a queue, or None if there is none."""
        with self.conn_or_acquire() as client:
            keys, arguments = self._claim([queue], no_ack)
            reply = CLAIM.run(client, keys, *arguments)
        if not isinstance(reply, list):
            return None
        self._claimed = _message(reply[1], self._tag, queue)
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
            keys += _claim_keys(self.global_keyprefix, queue, self.sep)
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
                    wait = wait if reply is None else min(wait, max(LEAST_WAIT, float(reply)))
                    self._wait = ["BZPOPMIN", *(self.global_keyprefix + wake_key(queue) for queue in self.active_queues), wait]
                raise Empty
            if self._unwoken:
                self._unwoken, self._poll_until = False, time.monotonic() + POLL_FOR
            key, item = reply
            queue = bytes_to_str(key)[len(self.global_keyprefix) :]
            self._queue_cycle.rotate(queue)
            payload = self._claimed = _message(item, self._tag, queue)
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
            if not passes(error):
                raise
            if time.monotonic() - self._refused_at > TELL_INTERVAL:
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

    # --- Publishing ---

    def get_table(self: Any, exchange: str) -> Any:
        """Return what is bound to an exchange. For answers to remote control, only their own queues: who asks writes that table."""
        table = super().get_table(exchange)  # type: ignore[misc]
        return (
            [entry for entry in table if len(entry) == 3 and entry[2].endswith(f".{exchange}")] if exchange.endswith(".pidbox") else table
        )

    @property
    def supports_batch_publish(self) -> bool:
        """Whether kombu may send many messages at once; not if each is to be confirmed."""
        return not self.confirm_replicas and bool(super().supports_batch_publish)  # type: ignore[misc]

    def basic_publish(self: Any, *arguments: Any, **options: Any) -> Any:
        """Publish. When kombu had to connect again to declare the queue, it goes on with the channel that it had before."""
        if self.closed:
            raise exceptions.ConnectionError("The channel is closed.")
        return super().basic_publish(*arguments, **options)  # type: ignore[misc]

    def _put(self: Any, queue: str, message: dict[str, Any], **options: Any) -> None:
        """Put a message on its list, or where it waits for its time, wake a worker, and wait for the replicas, in one round trip.

        Raises:
            Unconfirmed: if Redis refuses it for now, or too few replicas confirmed it. The message is withdrawn then,
                lest it be there twice after the next try; one that a worker has already taken counts as published.
            TooLarge: if it exceeds a size limit of Redis.
        """
        batch, delay = options.get("_publish_batch"), options.get("delay") or (self.schedules and _delay(message))
        commands: list[Any] = []
        collect = SimpleNamespace(add=lambda *command: commands.append(command))
        super()._put(queue, message, _publish_batch=collect)  # type: ignore[misc]
        _, key, text = commands[0]
        commands.append(("zadd", wake_key(queue), {"": 0}))
        transient = message["properties"].get("delivery_mode") == TRANSIENT_DELIVERY_MODE
        if transient:
            # A reply's queue may be gone at any time, its wake-up must go, too.
            commands.append(("pexpire", wake_key(queue), WAKE_UP_EXPIRES * 1000))
        if batch is not None and not delay:
            for command in commands:
                batch.add(*command)
            return
        tag = f"{default_step_index(self._get_message_priority(message, reverse=False))}{uuid4()}"
        confirmed = self.confirm_replicas and not transient
        if confirmed:
            commands.append(("wait", self.confirm_replicas, round(self.confirm_timeout * 1000)))

        def write(client: Any) -> Any:
            # Within a transaction, WAIT does not wait.
            with client.pipeline(transaction=False) as pipe:
                rest = commands
                if delay:
                    names = [self.global_keyprefix + name(queue) for name in (times_key, tasks_key, wake_key)]
                    Pipeline.execute_command(pipe, *SCHEDULE.command([], *names, delay, tag, text))  # type: ignore[no-untyped-call]
                    rest = commands[-1:] if confirmed else []
                for name, *arguments in rest:
                    getattr(pipe, name)(*arguments)
                replies = pipe.execute(raise_on_error=False)
            if is_protocol_error(replies[0]):
                raise replies[0]
            return replies

        with self.conn_or_acquire() as client, _refusals_told():
            replies = within_redis_limits(client, len(text), lambda: write(client))
            pushed, replicas = replies[0], replies[-1]
            if isinstance(pushed, exceptions.NoScriptError):
                client.script_load(SCHEDULE.text)
                self._put(queue, message, **options)
                return
            for error in (pushed, replicas) if confirmed else (pushed,):
                if isinstance(error, exceptions.ResponseError):
                    raise error
            if confirmed and replicas < self.confirm_replicas and self._withdraw(client, queue, tag, key, text):
                told = f"{replicas} of {self.confirm_replicas} replicas confirmed it within {self.confirm_timeout} s"
                raise Unconfirmed(f"The message was removed from queue {queue} because only {told}")

    def _withdraw(self: Any, client: Any, queue: str, tag: str, key: str, text: str) -> bool:
        """Take back a message that no worker has taken; tell whether it was there."""
        if client.zrem(times_key(queue), tag):
            client.hdel(tasks_key(queue), tag)
            return True
        return bool(client.lrem(self.global_keyprefix + key, 1, text))

    def _purge(self: Any, queue: str) -> int:
        """Remove all tasks of a queue, also those whose time is to come; return how many there were."""
        with self.conn_or_acquire() as client:
            scheduled, *_ = client.pipeline().hlen(tasks_key(queue)).delete(times_key(queue), tasks_key(queue)).execute()
        return int(super()._purge(queue) + scheduled)  # type: ignore[misc]

    def _queue_bind(self: Any, *arguments: Any) -> None:
        """Bind a queue, which a producer does before its first message."""
        with _refusals_told():
            super()._queue_bind(*arguments)  # type: ignore[misc]

    def _put_fanout(self: Any, exchange: str, message: dict[str, Any], routing_key: str, **options: Any) -> None:
        """Publish to all who listen, and note how many these are."""
        if options.get("_publish_batch") is not None:
            super()._put_fanout(exchange, message, routing_key, **options)  # type: ignore[misc]
            return
        payload, topics = dumps(message), self._get_publish_topics(exchange, routing_key)
        with self.conn_or_acquire() as client:
            # A demoted primary accepts PUBLISH, but the new primary's subscribers never get it. Events are too frequent to check each.
            if exchange != "celeryev" or time.monotonic() - self._role_checked_at > failover.CHECK_INTERVAL:
                failover.require_primary(client)
                self._role_checked_at = time.monotonic()
            listeners.count = sum(within_redis_limits(client, len(payload), partial(client.publish, topic, payload)) for topic in topics)

    def _size(self: Any, queue: str) -> int:
        """Return the length of a queue, for which a producer asks before its first message."""
        with _refusals_told():
            return int(super()._size(queue))  # type: ignore[misc]


class Mailbox(pidbox.Mailbox):
    """Asks workers by remote control, and waits no longer than until all who were asked have answered.

    kombu waits until none has answered for a second (kombu/pidbox.py, _collect), since it does not know how many there
    are. Redis tells it. Can go when kombu asks.
    """

    def _publish(self, *arguments: Any, **options: Any) -> Any:
        listeners.count = None
        return super()._publish(*arguments, **options)  # type: ignore[no-untyped-call]

    @property
    def asked(self) -> int | None:
        """How many workers got this thread's latest question; None if it is not known."""
        return getattr(listeners, "count", None)

    def _collect(self, ticket: Any, limit: Any = None, timeout: Any = 1, callback: Any = None, *arguments: Any, **options: Any) -> Any:
        collect: Any = super()._collect
        if limit or not (asked := self.asked):
            return collect(ticket, limit, timeout, callback, *arguments, **options)
        replies = []

        # kombu's `limit` would also count late replies to an earlier request.
        def count(reply: Any) -> None:
            if callback:
                callback(reply)
            replies.append(reply)
            if len(replies) >= asked:
                raise TimeoutError

        unclaimed = collect(ticket, None, timeout, count, *arguments, **options)
        return replies or unclaimed


def _delay(message: dict[str, Any]) -> float:
    """Return the seconds until a task's time; 0 for one that has none, or that is due.

    One without a zone means that of its worker, which sends the task again with the right time (dead_letters.py).
    """
    try:
        eta = datetime.fromisoformat(message["headers"]["eta"])
    except (KeyError, TypeError, ValueError):
        return 0
    return max(0, eta.timestamp() - time.time()) if eta.tzinfo else 0


def times_key(queue: str) -> str:
    """Return the sorted set with the times of a queue's scheduled tasks, by their tags."""
    return f"scheduled:{queue}"


def tasks_key(queue: str) -> str:
    """Return the hash of a queue's scheduled tasks by their tags, each of which begins with an index into DEFAULT_STEPS."""
    return f"scheduled-tasks:{queue}"


def wake_key(queue: str) -> str:
    """Return the sorted set whose one member wakes a worker; as a set, it does not grow while nobody waits."""
    return f"wake-up:{queue}"


@lru_cache(maxsize=1024)
def _claim_keys(prefix: str, queue: str, separator: str) -> tuple[str, ...]:
    """Return a queue's keys in the order of lua/claim.lua."""
    lists = (list_key(queue, priority, separator) for priority in PRIORITIES)
    return tuple(prefix + key for key in (times_key(queue), tasks_key(queue), wake_key(queue), *lists))


@contextmanager
def _refusals_told() -> Iterator[None]:
    """Raise the errors that Celery's callers know."""
    try:
        yield
    except exceptions.ResponseError as error:
        if not passes(error):
            raise OperationalError(str(error)) from error
        # kombu would try again at once.
        time.sleep(REFUSED_WAIT)
        raise Unconfirmed(str(error)) from error


OPTIONS = ("confirm_replicas", "confirm_timeout", "lease", "schedules")


class Channel(_Channel, base.Channel):  # type: ignore[misc]
    """A channel to one Redis."""

    from_transport_options = base.Channel.from_transport_options + OPTIONS


class SentinelChannel(_Channel, base.SentinelChannel):  # type: ignore[misc]
    """A channel to the master that Sentinel names."""

    from_transport_options = base.SentinelChannel.from_transport_options + OPTIONS


class _Transport:
    #: After these, kombu tries again to publish as often as its policy says, with a new connection or without. A transport
    #: that does not name them is given up at the second error in a row, as in a failover that takes its time.
    recoverable_connection_errors = base.Transport.connection_errors
    recoverable_channel_errors = (Unconfirmed,)
    #: After these, a worker connects again. It binds its queues then, which Redis refuses for a second after each failover.
    connection_errors = (*base.Transport.connection_errors, Unconfirmed)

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
        except OF_FORM:
            message = _unreadable(str_to_bytes(dumps(message)), str(uuid4()), queue)
        super()._deliver(message, queue)  # type: ignore[misc]

    @property
    def supports_batch_publish(self: Any) -> bool:
        """See the channel's."""
        return not self.client.transport_options.get("confirm_replicas") and bool(super().supports_batch_publish)  # type: ignore[misc]


class Transport(_Transport, base.Transport):  # type: ignore[misc]
    """For redis:// and rediss://."""

    Channel = Channel


class SentinelTransport(_Transport, base.SentinelTransport):  # type: ignore[misc]
    """For sentinel://."""

    Channel = SentinelChannel
    # A master without its replicas may not be the master any more: connecting again asks Sentinel who is.
    recoverable_connection_errors = (*base.Transport.connection_errors, Unconfirmed)


ALIASES = {"redis": Transport, "rediss": Transport, "sentinel": SentinelTransport}
#: Seconds between two looks for scheduled tasks that are due, by workers with kombu's own transport.
RELEASE_INTERVAL = 1


def release(channel: Any, queue: str, only_due: bool = False) -> None:
    """Put all scheduled tasks of a queue into it, or only those whose time has come, for workers that do not know of them."""
    keys = [times_key(queue), tasks_key(queue), *(list_key(queue, step, channel.sep) for step in DEFAULT_STEPS)]
    with channel.conn_or_acquire() as client:
        while RELEASE.run(client, [channel.global_keyprefix + key for key in keys], int(only_due)):
            pass


class ReleaseDue(bootsteps.StartStopStep):  # type: ignore[misc]
    """Part of the consumer of a worker with kombu's own transport: lets it have what is scheduled with this one."""

    requires = ("celery.worker.consumer.tasks:Tasks",)
    timer: Any = None
    told = -math.inf

    def start(self, consumer: Any) -> None:
        """Look again and again for tasks whose time has come."""
        use_all_lists(consumer.task_consumer.channel)
        self.timer = consumer.timer.call_repeatedly(RELEASE_INTERVAL, self._release, (consumer,))

    def stop(self, consumer: Any) -> None:
        """Look no more; the connection is gone."""
        if self.timer:
            self.timer.cancel()

    def _release(self, consumer: Any) -> None:
        for queue in consumer.app.amqp.queues:
            try:
                release(consumer.connection.default_channel, queue, only_due=True)
            except exceptions.ResponseError as error:
                if time.monotonic() - self.told > TELL_INTERVAL:
                    self.told = time.monotonic()
                    logger.error("Cannot move due scheduled tasks to queue %s: %s", queue, error)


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
    if (found := version("kombu")) not in PROVEN:
        told = f"the atomic transport supports kombu {', '.join(PROVEN)}, but {found} is installed"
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
