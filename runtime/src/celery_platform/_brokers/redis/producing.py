"""DOCSTRING."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

from kombu.entity import TRANSIENT_DELIVERY_MODE
from kombu.exceptions import OperationalError
from kombu.utils.json import dumps
from redis import exceptions
from redis.client import Pipeline

from celery_platform._brokers.errors import REFUSED_WAIT, Unconfirmed, is_protocol_error, is_transient_write_error, within_redis_limits
from celery_platform._brokers.redis import failover
from celery_platform._brokers.redis.keys import tasks_key, times_key, wake_key
from celery_platform._brokers.redis.lua import SCHEDULE
from celery_platform._brokers.redis.priorities import default_step_index

#: Seconds that the wake-up for a reply is kept, if nobody waits for it.
WAKE_UP_EXPIRES = 60
#: Its `count`: how many heard the latest message that this thread published to all who listen.
listeners = threading.local()


class PublishingChannel:
    """The publishing half of a channel: schedules tasks, wakes a worker and waits for replicas."""

    #: How many replicas must have a message before its publish returns, and how many seconds they have.
    #: Transient messages (delivery_mode 1), as the replies of remote control are, need no confirmation.
    confirm_replicas = 0
    confirm_timeout = 5.0
    #: Whether tasks wait in Redis for their time. The workers of others, to whom an application may send, would not find them there.
    schedules = False

    _role_checked_at = -math.inf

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

        with self.conn_or_acquire() as client, _translated_errors():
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
        with _translated_errors():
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
        with _translated_errors():
            return int(super()._size(queue))  # type: ignore[misc]


def _delay(message: dict[str, Any]) -> float:
    """Return the seconds until a task's time; 0 for one that has none, or that is due.

    One without a zone means that of its worker, which sends the task again with the right time (dead_letters.py).
    """
    try:
        eta = datetime.fromisoformat(message["headers"]["eta"])
    except (KeyError, TypeError, ValueError):
        return 0
    return max(0, eta.timestamp() - time.time()) if eta.tzinfo else 0


@contextmanager
def _translated_errors() -> Iterator[None]:
    """Raise the errors that Celery's callers know."""
    try:
        yield
    except exceptions.ResponseError as error:
        if not is_transient_write_error(error):
            raise OperationalError(str(error)) from error
        # kombu would try again at once.
        time.sleep(REFUSED_WAIT)
        raise Unconfirmed(str(error)) from error
