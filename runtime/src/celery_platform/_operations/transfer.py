"""Brings what another broker holds to this one, for a site that changes its broker: tasks, delayed tasks and dead letters.

Whatever is brought is acknowledged there once this broker has it. An interruption may bring a task twice; it loses none,
and the next run goes on. The other broker's workers must have ended: what they had taken and did not acknowledge is
brought, too, and one that still ran would run it as well.
"""

from __future__ import annotations

import math
import time
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from celery import Celery
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.entity import Queue

from celery_platform._bootstrap import configuration
from celery_platform._brokers import publishing
from celery_platform._brokers.errors import is_too_large
from celery_platform._brokers.rabbitmq import transport
from celery_platform._brokers.redis import scheduling
from celery_platform._brokers.redis import transport as redis_transport
from celery_platform._brokers.redis.priorities import PRIORITIES
from celery_platform._compat.delayed_delivery import DELAY_PREFIX, MAX_NUMBER_OF_BITS_TO_USE, level_name
from celery_platform._core.messages import storable
from celery_platform._dead_letters.model import PARKED_HEADER, REJECTED, RUNS_HEADER, UNREADABLE_ERRORS, Original, unreadable_letter
from celery_platform._dead_letters.selection import store_for
from celery_platform._dead_letters.store import Store
from celery_platform.exceptions import BadSettings
from celery_platform.settings import SecretStr, Settings

#: Messages that are brought before the first of them is acknowledged, at most.
PREFETCH = 100
#: Seconds until a broker that gives nothing is taken to have nothing more; it answers within milliseconds.
IDLE_TIMEOUT = 3


def transfer(url: str, password: str, app: Celery, store: Store, settings: Settings) -> Counter[str]:
    """Bring everything; return how many tasks of each queue there were, and how many dead letters (`dead-letters`).

    Raises:
        BadSettings: if the URL is no broker's that a site can have, or the one that is in use.
        the errors of kombu and its drivers, if a broker does not answer.
        LookupError: if a delayed task is for a queue that is no more, or the broker stopped delivering before a queue was empty.
    """
    refused = "--from must be the URL of a Redis, Sentinel or RabbitMQ broker other than the current broker."
    try:
        source, found = _other(settings, url, password)
    except BadSettings as error:
        raise BadSettings(refused) from error
    there = store_for(source, found)
    if there is None or _endpoints(url) & _endpoints(settings.broker_url):
        raise BadSettings(refused)
    if settings.uses_rabbitmq and settings.declare_queues:
        publishing.declare_delays(app)
    brought: Counter[str] = Counter()
    homeless: set[str] = set()
    unfinished: list[str] = []
    with source.connection_for_read() as connection:
        connection.ensure_connection(max_retries=3)
        delayed = []
        if found.uses_redis_broker:
            with connection.channel() as channel:
                _requeue_unacknowledged(channel)
                for name in source.amqp.queues:
                    scheduling.release(channel, name)
        else:
            delayed = [Queue(level_name(level)) for level in reversed(range(MAX_NUMBER_OF_BITS_TO_USE))]
        # In the direction in which delayed tasks travel, so that none moves into a queue that is already done.
        for queue in (*delayed, *source.amqp.queues.values()):
            for message in _messages(connection, queue.name, found, unfinished):
                name = DELAY_PREFIX.sub("", message.delivery_info["routing_key"]) if queue in delayed else queue.name
                if name in app.amqp.queues:
                    name = name if deliver(Original.of(message, name), store) else "dead-letters"
                    message.ack()
                    brought[name] += 1
                else:
                    homeless.add(name)
    letters = there.list()
    for letter in letters:
        store.add(letter)
    if letters:
        brought["dead-letters"] += there.remove([letter.id for letter in letters])
    problems = []
    if homeless:
        problems.append(f"Cannot move the scheduled tasks of queues that are no longer declared: {', '.join(sorted(homeless))}")
    if unfinished:
        problems.append(f"The source broker stopped delivering, and tasks remain in: {', '.join(unfinished)}. Run the command again.")
    if problems:
        raise LookupError("\n".join(problems))
    return brought


def _endpoints(url: str) -> set[tuple[str | None, int, str]]:
    """Return host, port and database or vhost of each server in a broker URL, whichever user logs in."""
    ports = {"redis": 6379, "rediss": 6379, "sentinel": 26379, "amqp": 5672, "amqps": 5671}
    return {(part.hostname, part.port or ports.get(part.scheme, 0), part.path.strip("/") or "0") for part in map(urlsplit, url.split(";"))}


def _other(settings: Settings, url: str, password: str) -> tuple[Celery, Settings]:
    """Return an application with another broker, whose queues are those of the settings, and its settings."""
    found = replace(settings, broker_url=url, broker_password=SecretStr(password), declare_queues=False)
    app = Celery("other", set_as_current=False)
    app.conf.update(configuration.celery_config(found))
    if found.uses_redis_broker:
        # kombu's own transport reads only the lists of these steps.
        app.conf.broker_transport_options |= {"priority_steps": list(PRIORITIES)}
    transport.use_transport()
    redis_transport.install(app, found)
    return app, found


def _messages(connection: Any, name: str, settings: Settings, unfinished: list[str]) -> Iterator[Any]:
    """Take as many messages from a queue as it has by now, however many still come; those that are not acknowledged return to it.

    The queue's name is added to `unfinished` if the broker stops delivering before the queue is empty.
    """
    with connection.channel() as channel:

        def length() -> int:
            return int(channel._size(name) if settings.uses_redis_broker else channel.queue_declare(name, passive=True).message_count)

        left = length()
        channel.basic_qos(0, PREFETCH, False)
        taken: deque[Any] = deque()
        options = {"on_message": taken.append, "on_decode_error": lambda message, _: taken.append(message)}
        consumer = connection.Consumer([Queue(name)], channel=channel, auto_declare=False, **options)
        consumer.consume()
        while left:
            if not taken:
                try:
                    connection.drain_events(timeout=IDLE_TIMEOUT)
                except TimeoutError:
                    if length():
                        unfinished.append(name)
                    return
            while left and taken:
                yield taken.popleft()
                left -= 1


def _requeue_unacknowledged(channel: Any) -> None:
    """Put what the ended workers of a Redis had taken back into the queues, without waiting for the end of their leases."""
    with channel.conn_or_acquire() as client:
        for tag in client.zrange(channel.unacked_index_key, 0, -1):
            channel.qos.restore_by_tag(tag.decode(), client)


def deliver_delayed(message: Any, store: Store) -> bool:
    """Call `deliver` for a message from one of RabbitMQ's delay queues."""
    return deliver(Original.of(message, DELAY_PREFIX.sub("", message.delivery_info["routing_key"])), store)


def deliver(original: Original, store: Store) -> bool:
    """Publish a task with its remaining delay; return False if it can never be published, and has become a dead letter instead."""
    try:
        if PARKED_HEADER not in original.headers:
            _send(original, store)
            return True
        letter = store.unparked(original)
    except UNREADABLE_ERRORS as error:
        # Nobody could run it there either.
        letter = unreadable_letter(original, error)
    except Exception as error:
        if not is_too_large(error):
            raise
        now = time.time()
        letter = replace(unreadable_letter(original, error), task=storable(original.task), reason=REJECTED, received=now, failed=now)
    store.add(letter)
    return False


def _send(original: Original, store: Store) -> None:
    """Put a task on its queue here, or where it waits for its time."""
    original = original.counted(int(original.headers.get(RUNS_HEADER) or 0))
    eta = original.headers.get("eta")
    # As in a worker, an ETA without a time zone is in UTC.
    delay = math.ceil(maybe_make_aware(maybe_iso8601(eta)).timestamp() - time.time()) if eta else 0
    store.send(replace(original, exchange=original.queue, routing_key=original.queue), max(0, delay))
