"""DOCSTRING."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

from celery import Celery
from kombu.entity import Exchange, Queue

from celery_platform._brokers.errors import is_permanent, is_too_large
from celery_platform._compat.delayed_delivery import MAX_LEVEL, calculate_routing_key, level_name
from celery_platform._core.constants import RETRY_ONCE
from celery_platform._core.messages import storable
from celery_platform._dead_letters import parts
from celery_platform._dead_letters.model import (
    EXPIRED,
    NAME,
    REJECTED,
    RUNS_HEADER,
    SINCE_HEADER,
    UNREADABLE_ERRORS,
    WORKER_LOST,
    DeadLetter,
    Letters,
    Original,
    ids_by_key,
    unreadable_letter,
)
from celery_platform._dead_letters.store import DocumentStore
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.dead_letters")

#: Seconds that RabbitMQ has to confirm a message; py-amqp waits for ever by default.
CONFIRM_TIMEOUT = 10
#: Each look into the queue counts as a delivery, and RabbitMQ 4 drops a message at the 20th by default.
DELIVERY_LIMIT = 1_000_000
#: What RabbitMQ calls its own (rabbitmq.com/docs/dlx).
BROKER_REASONS = {"delivery_limit": WORKER_LOST, "rejected": REJECTED, "expired": EXPIRED}
Held = list[tuple[list[Any], DeadLetter]]


class RabbitStore(DocumentStore):
    """Dead letters in a quorum queue: our documents, and messages that a policy of RabbitMQ put there.

    Args:
        app: the application.
        expire: seconds that our documents are kept.
    """

    #: It delays by whole seconds, and what has waited there comes up to one early.
    least_delay = 2
    queue = Queue(
        NAME,
        Exchange(NAME, type="direct"),
        routing_key=NAME,
        queue_arguments={"x-queue-type": "quorum", "x-delivery-limit": DELIVERY_LIMIT},
    )

    def __init__(self, app: Celery, expire: int = Settings.dead_letters_expire) -> None:
        super().__init__(app)
        self.expire = expire

    def _publish(self, body: str | bytes, **options: Any) -> None:
        options |= {"mandatory": True, "retry": True, "retry_policy": RETRY_ONCE, "confirm_timeout": CONFIRM_TIMEOUT}
        with self.app.producer_pool.acquire(block=True) as producer:
            producer.publish(body, delivery_mode=2, **options)

    def add(self, letter: DeadLetter) -> None:
        """See Store."""
        where: dict[str, Any] = {"exchange": self.queue.exchange, "routing_key": NAME, "declare": [self.queue]}
        document = self.write(letter)
        publish: Callable[..., None] = partial(self._publish, **where | {"expiration": self.expire})
        try:
            publish(document, content_type="application/json", content_encoding="utf-8")
        except Exception as error:
            if not is_too_large(error):
                raise
            parts.publish_parts(document, publish)

    @contextmanager
    def _held(self) -> Iterator[Held]:
        """Take all out of the queue; what is not acknowledged returns to its place at the end, also of this process."""
        with self.app.pool.acquire(block=True) as connection:
            connection.ensure_connection(**RETRY_ONCE)
            with connection.channel() as channel:
                queue = self.queue(channel)
                queue.declare()
                messages = []
                while message := queue.get(no_ack=False):
                    messages.append(message)
                groups = parts.grouped(messages)
                letters = list(map(self._letter, groups))
                keys = [letter.key for letter in letters]
                ids = ids_by_key(keys)
                yield [(group, replace(letter, id=ids[key])) for group, letter, key in zip(groups, letters, keys, strict=True)]

    def _letter(self, messages: Any) -> DeadLetter:
        """Return the dead letter that a message holds or is, or that several hold as its parts."""
        message = messages[0]
        try:
            if parts.is_part(message):
                return self.read(parts.joined(messages))
            deaths = message.headers.get("x-death")
            return self._given_up(message, deaths) if deaths else self.read(message.body)
        except UNREADABLE_ERRORS as error:
            return unreadable_letter(Original.of(message, "?"), error)

    def _given_up(self, message: Any, deaths: Any) -> DeadLetter:
        # The latest one is the first; those before tell of delays, each of which RabbitMQ counts as a death.
        death = deaths[0]
        original = replace(Original.of(message, death["queue"]), exchange=death["exchange"], routing_key=death["routing-keys"][0])
        when = death["time"].timestamp()
        return DeadLetter(
            id=storable(original.id),
            task=storable(original.task),
            reason=BROKER_REASONS.get(death["reason"], death["reason"]),
            original=original,
            exception="RabbitMQ",
            message=death["reason"],
            traceback=None,
            runs=original.headers.get(RUNS_HEADER, 0),
            retries=original.retries,
            received=when,
            failed=when,
            hostname="",
        )

    def list(self) -> Letters:
        """See Store. Meanwhile the queue is empty for others."""
        with self._held() as held:
            latest = {letter.id: letter for _, letter in sorted(held, key=lambda item: item[1].failed)}
        return sorted(latest.values(), key=lambda letter: letter.failed)

    def get(self, id: str) -> DeadLetter | None:
        """See Store."""
        return next((letter for letter in self.list() if letter.id == id), None)

    def remove(self, ids: Iterable[str]) -> int:
        """See Store."""
        wanted, removed = set(ids), set()
        with self._held() as held:
            for messages, letter in held:
                if letter.id in wanted:
                    for message in messages:
                        message.ack()
                    removed.add(letter.id)
        return len(removed)

    def replay(self, ids: Iterable[str]) -> int:
        """See Store. Between its two steps a message is in both queues."""
        wanted, replayed = set(ids), set()
        with self._held() as held:
            for messages, letter in reversed(held):
                if letter.id in wanted and self._replayable(letter) and (letter.id in replayed or self._replay(letter)):
                    for message in messages:
                        message.ack()
                    replayed.add(letter.id)
        return len(replayed)

    def _replay(self, letter: DeadLetter) -> bool:
        fresh = letter.original.fresh()
        # Headers that fill their frame leave no room for another one.
        for original in (fresh, fresh.without(SINCE_HEADER)):
            try:
                self.send(original)
            except Exception as error:
                if not is_permanent(error):
                    raise
                refusal = error
            else:
                return True
        logger.error("Cannot replay dead letter %r, so it remains stored: %s: %s", letter.id, type(refusal).__name__, refusal)
        return False

    def send(self, original: Original, delay: float = 0) -> None:
        """See Store.

        Raises:
            amqp.exceptions.ChannelError: if the queue is no more.
        """
        original.publish(partial(self._send, delay=delay))

    def _send(self, original: Original, delay: float) -> None:
        queue = self.app.amqp.queues.get(original.queue)
        where = (queue.exchange, queue.routing_key) if queue else (original.exchange, original.routing_key)
        if delay:
            where = (level_name(MAX_LEVEL), calculate_routing_key(math.ceil(delay), where[1]))
        # RabbitMQ would take the time to live anew, and kombu the mode twice.
        properties = {name: value for name, value in original.properties.items() if name not in ("expiration", "delivery_mode")}
        properties |= {"content_type": original.content_type, "content_encoding": original.content_encoding, "headers": original.headers}
        self._publish(original.body, exchange=where[0], routing_key=where[1], declare=[queue] if queue else [], **properties)
