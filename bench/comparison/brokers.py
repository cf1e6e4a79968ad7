"""Resets, fills and inspects the brokers, always without the delay.

A queue is filled with copies of one message that the contender's producer has published. Publishing each would take longer than the
measurement.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple

import amqp
import redis

from support.brokers import running_rabbitmq, virtual_host
from support.sentinels import PASSWORD, Servers
from support.sites import free_port
from support.waiting import wait_for

from .contenders import Contender, Library

#: The first eight digits of a UUID, with or without hyphens.
_UUID_START = re.compile(rb"(?<![0-9a-f])[0-9a-f]{8}(?=(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}(?![0-9a-f]))")
_LISTS = {"celery": "default", "dramatiq": "dramatiq:default", "rq": "rq:queue:default"}


class Counts(NamedTuple):
    """The messages of a queue."""

    waiting: int
    unacknowledged: int


def _renumbering(template: bytes) -> Callable[[int], bytes]:
    """Return a function that makes the numbered copy of a text, with unique ids."""
    parts = _UUID_START.split(template)
    return lambda number: (b"%08x" % number).join(parts)


class Redis:
    """A Redis server with an append-only file. Database 0 is the broker, and database 1 is the result backend."""

    def __init__(self, stack: ExitStack, directory: Path, tls: bool = False) -> None:
        servers = stack.enter_context(Servers(directory, tls=tls))
        # A rewrite of the append-only file would slow down a random contender.
        self.port = servers.redis(auto_aof_rewrite_percentage="0")
        self.client: Any = servers.client(self.port)
        self.ca_file = servers.ca if tls else None
        self.password = PASSWORD if tls else None

    def url(self, port: int, database: int = 0) -> str:
        """Return the URL without a password, through the server's or a proxy's port."""
        return f"{'rediss' if self.ca_file else 'redis'}://127.0.0.1:{port}/{database}"

    def reset(self) -> None:
        """Delete all data, and suspend persistence until `persist`."""
        self.client.config_set("appendonly", "no")
        self.client.flushall()

    def persist(self, contender: Contender) -> None:
        """Start a new append-only file, and wait until it is written."""
        self.client.config_set("appendfsync", contender.appendfsync)
        self.client.config_set("appendonly", "yes")
        busy = ("aof_rewrite_in_progress", "aof_rewrite_scheduled")
        wait_for("the append-only file", lambda: not any(map(self.client.info("persistence").get, busy)), every=0.02)

    def multiply(self, count: int) -> None:
        """Copy the only queued message until there are `count`."""
        numbers, pipeline = range(1, count), self.client.pipeline(transaction=False)
        for key in self.client.keys("*"):
            kind = self.client.type(key)
            if _UUID_START.search(key):
                for name in map(_renumbering(key), numbers):
                    pipeline.copy(key, name)
            elif kind == b"list":
                pipeline.rpush(key, *map(_renumbering(self.client.lindex(key, 0)), numbers))
            elif kind == b"hash":
                ((field, value),) = self.client.hgetall(key).items()
                pipeline.hset(key, mapping=dict(zip(map(_renumbering(field), numbers), map(_renumbering(value), numbers), strict=True)))
            elif kind == b"stream":
                for data in map(_renumbering(self.client.xrange(key)[0][1][b"data"]), numbers):
                    pipeline.xadd(key, {"data": data})
        pipeline.execute()

    def counts(self, library: Library) -> Counts:
        """Count a library's messages."""
        if library == "taskiq":
            (group,) = self.client.xinfo_groups("taskiq")
            return Counts(group["lag"], group["pending"])
        # One transaction, so that a message that moves between two processes is not counted twice.
        pipeline = self.client.pipeline().llen(_LISTS[library])
        if library == "dramatiq":
            for key in self.client.keys("dramatiq:__acks__.*"):
                pipeline.scard(key)
        else:
            pipeline.zcard("unacked_index" if library == "celery" else "rq:wip:default")
        waiting, *held = pipeline.execute()
        return Counts(waiting, sum(held))

    def durability(self) -> dict[str, object]:
        """Return the settings that decide whether a published message survives a crash."""
        return dict(self.client.config_get("appendonly", "appendfsync"))

    def has_results(self) -> bool:
        """Return whether the result backend holds anything."""
        return "db1" in self.client.info("keyspace")

    def pinger(self, stack: ExitStack, port: int) -> Callable[[], object]:
        """Return a function that makes one round trip through a port."""
        options = {"ssl_ca_certs": str(self.ca_file)} if self.ca_file else {}
        return stack.enter_context(closing(redis.Redis.from_url(self.url(port), password=self.password, **options))).ping


class RabbitMQ:
    """A RabbitMQ node. Each measurement gets a new virtual host, because contenders declare the same queue with different types."""

    password = "guest"
    ca_file = None

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.port = free_port()
        self._control = stack.enter_context(running_rabbitmq(directory, f"listeners.tcp.1 = 127.0.0.1:{self.port}\n"))
        self._cleanup = ExitStack()
        self._vhost = ""

    def url(self, port: int) -> str:
        """Return the URL without a password, through the node's or a proxy's port."""
        return f"amqp://guest@127.0.0.1:{port}/{self._vhost}"

    def reset(self) -> None:
        """Replace the virtual host."""
        self._cleanup.close()
        self._vhost = self._cleanup.enter_context(virtual_host("", self._control))[0].removeprefix("/")

    def persist(self, contender: Contender) -> None:
        """Do nothing: the contender's queue and messages decide about persistence."""

    def multiply(self, count: int) -> None:
        """Copy the only queued message until there are `count`."""
        with self._connect(self.port) as connection:
            channel = connection.channel()
            channel.auto_decode = False
            message = wait_for("the first message", lambda: channel.basic_get("default"), every=0.02)
            channel.basic_ack(message.delivery_tag)
            headers = {name: value for name, value in (message.headers or {}).items() if name != "x-delivery-count"}
            route = {name: message.delivery_info[name] for name in ("exchange", "routing_key")}
            body = _renumbering(bytes(message.body))
            for number in range(count):
                properties = message.properties | {"application_headers": headers}
                if "id" in headers:
                    task_id = f"{number:08x}{headers['id'][8:]}"
                    properties |= {"correlation_id": task_id, "application_headers": headers | {"id": task_id, "root_id": task_id}}
                channel.basic_publish(amqp.Message(body(number), **properties), **route)
            wait_for("a full queue", lambda: channel.queue_declare("default", passive=True).message_count == count, every=0.05)

    def counts(self, library: Library) -> Counts:
        """Count the messages. A queue's own statistics are seconds old, so the channels are asked."""
        with self._connect(self.port) as connection:
            waiting = connection.channel().queue_declare("default", passive=True).message_count
        return Counts(waiting, int(self._control("eval", f"lists:sum({self._of_channels('messages_unacknowledged')}).")))

    def durability(self) -> dict[str, object]:
        """Return the settings that decide whether a published message survives a crash. Only the producer may be connected."""
        with self._connect(self.port) as connection:
            channel = connection.channel()
            message = wait_for("the first message", lambda: channel.basic_get("default"), every=0.02)
            channel.basic_reject(message.delivery_tag, requeue=True)
        queue = f'element(2, rabbit_amqqueue:lookup(rabbit_misc:r(<<"{self._vhost}">>, queue, <<"default">>)))'
        return {
            "queue_type": self._control("eval", f"amqqueue:get_type({queue}).").split("_")[1],
            "durable": self._control("eval", f"amqqueue:is_durable({queue}).") == "true",
            "persistent": message.properties.get("delivery_mode") == 2,
            "confirms": self._control("eval", f"lists:member(true, {self._of_channels('confirm')}).") == "true",
        }

    def pinger(self, stack: ExitStack, port: int) -> Callable[[], object]:
        """Return a function that makes one round trip through a port."""
        channel = stack.enter_context(self._connect(port)).channel()
        return lambda: channel.basic_qos(0, 1, False)

    def _connect(self, port: int) -> AbstractContextManager[Any]:
        connection: AbstractContextManager[Any] = amqp.Connection(f"127.0.0.1:{port}", virtual_host=self._vhost)
        return connection

    def _of_channels(self, item: str) -> str:
        return f'[Value || [{{_, <<"{self._vhost}">>}}, {{_, Value}}] <- rabbit_channel:info_all([vhost, {item}])]'
