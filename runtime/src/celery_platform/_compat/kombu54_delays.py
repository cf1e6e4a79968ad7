"""Backports kombu/transport/native_delayed_delivery.py from kombu 5.5 to 5.4.

The queues and exchanges have the same names and arguments as in 5.5, so an application can upgrade while delayed tasks are in the broker.
This module can be removed with support for kombu 5.4.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kombu.entity import Exchange, Queue

if TYPE_CHECKING:
    from kombu.connection import Connection

MAX_NUMBER_OF_BITS_TO_USE = 28
MAX_LEVEL = MAX_NUMBER_OF_BITS_TO_USE - 1
CELERY_DELAYED_DELIVERY_EXCHANGE = "celery_delayed_delivery"


def level_name(level: int, *_: object) -> str:
    """Return the name of the queue, and of its exchange, in which a message waits for 2 ** level seconds."""
    return f"celery_delayed_{level}"


def calculate_routing_key(countdown: int, routing_key: str) -> str:
    """Prefix a routing key with a countdown in seconds, written in binary. Each bit selects or skips one delay queue."""
    return ".".join(f"{countdown:0{MAX_NUMBER_OF_BITS_TO_USE}b}") + f".{routing_key}"


def declare_native_delayed_delivery_exchanges_and_queues(connection: Connection, queue_type: str, *_: object) -> None:
    """Declare the delay queues, and the exchanges that connect each level to the next."""
    channel = connection.channel()
    for level in range(MAX_LEVEL, -1, -1):
        name, after = level_name(level), level_name(level - 1) if level else CELERY_DELAYED_DELIVERY_EXCHANGE
        Exchange(name, type="topic").bind(channel).declare()
        arguments = {
            "x-queue-type": queue_type,
            "x-overflow": "reject-publish",
            "x-message-ttl": 2**level * 1000,
            "x-dead-letter-exchange": after,
        }
        if queue_type == "quorum":
            arguments["x-dead-letter-strategy"] = "at-least-once"
        queue = Queue(name, queue_arguments=arguments).bind(channel)
        queue.declare()
        queue.bind_to(name, "*." * (MAX_LEVEL - level) + "1.#")
    for level in range(MAX_LEVEL, -1, -1):
        exchange = Exchange(level_name(level - 1) if level else CELERY_DELAYED_DELIVERY_EXCHANGE, type="topic").bind(channel)
        exchange.declare()
        exchange.bind_to(level_name(level), "*." * (MAX_LEVEL - level) + "0.#")


def bind_queue_to_native_delayed_delivery_exchange(connection: Connection, queue: Queue) -> None:
    """Bind a queue so that it receives its messages when their delay has passed."""
    bound = queue.bind(connection.channel())
    key = f"#.{queue.routing_key}"
    bound.exchange.bind_to(CELERY_DELAYED_DELIVERY_EXCHANGE, routing_key=key)
    bound.bind_to(bound.exchange.name, routing_key=key)
