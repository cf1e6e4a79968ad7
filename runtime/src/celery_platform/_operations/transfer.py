"""Moves tasks, delayed tasks, set-aside tasks and dead letters from another broker to the current one, when the broker changes.

A message is acknowledged on the source only after the destination has accepted it. An interruption may duplicate a task but loses none,
and the next run resumes. The source's workers must be stopped first: their unacknowledged tasks are moved too, so a task that is still
running would run twice.
"""

from __future__ import annotations

import math
import time
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from celery import Celery
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.entity import Queue

from celery_platform._bootstrap import configuration
from celery_platform._brokers import publishing
from celery_platform._brokers.errors import is_too_large
from celery_platform._brokers.rabbitmq import held, transport
from celery_platform._brokers.redis import scheduling
from celery_platform._brokers.redis import transport as redis_transport
from celery_platform._compat.delayed_delivery import DELAY_PREFIX, MAX_NUMBER_OF_BITS_TO_USE, level_name
from celery_platform._core.layout import PRIORITIES
from celery_platform._core.messages import storable
from celery_platform._core.urls import parse_nodes
from celery_platform._dead_letters.model import PARKED_HEADER, REJECTED, RUNS_HEADER, UNREADABLE_ERRORS, Original, unreadable_letter
from celery_platform._dead_letters.selection import store_for
from celery_platform._dead_letters.store import Store
from celery_platform._operations import backlog
from celery_platform._operations.pausing import move_pauses
from celery_platform.exceptions import BadSettings
from celery_platform.settings import SecretStr, Settings

if TYPE_CHECKING:
    from kombu.connection import Connection
    from kombu.message import Message

#: Maximum number of unacknowledged messages that are fetched from the source.
PREFETCH = 100
#: Seconds without a delivery until a queue is considered drained. A broker normally delivers within milliseconds.
IDLE_TIMEOUT = 3


def transfer(url: str, password: str, app: Celery, store: Store, settings: Settings) -> Counter[str]:
    """Move everything, and return the number of tasks by queue. The other counts are `dead-letters` and `set-aside`.

    Raises:
        BadSettings: if the URL is not a supported broker URL, or names the current broker.
        LookupError: if a delayed task's queue is no longer declared, if the source stopped delivering before a queue was empty, or if
            the source holds set-aside tasks and the current broker is RabbitMQ. Everything else has been moved.
        The errors of kombu and its drivers: if a broker is unavailable.
    """
    invalid_url = (
        "--from must be the URL of a Redis, Sentinel or RabbitMQ broker other than the current broker. "
        "To move the tasks of plain Celery, which may use the same Redis database, add --plain."
    )
    try:
        source, source_settings = source_app(settings, url, password)
    except BadSettings as error:
        raise BadSettings(invalid_url) from error
    source_store = store_for(source, source_settings)
    if source_store is None or endpoints(url) & endpoints(settings.broker_url):
        raise BadSettings(invalid_url)
    if settings.uses_rabbitmq and settings.declare_queues:
        publishing.declare_delays(app)
    move_pauses(source, source_settings, app, settings)
    moved: Counter[str] = Counter()
    undeclared: set[str] = set()
    unfinished: list[str] = []
    for name, message in waiting_messages(source, source_settings, unfinished):
        if name in app.amqp.queues:
            counted_as = name if deliver(Original.of(message, name), store) else "dead-letters"
            message.ack()
            moved[counted_as] += 1
        else:
            undeclared.add(name)
    letters = source_store.list()
    for letter in letters:
        store.add(letter)
    if letters:
        moved["dead-letters"] += source_store.remove([letter.id for letter in letters])
    problems = []
    if set_aside := backlog.set_aside_tasks(source_settings).total():
        if settings.uses_redis_broker:
            with backlog.open_store(source_settings) as old, backlog.open_store(settings) as new:
                moved["set-aside"] += old.move_to(new, settings.confirm_replicas, settings.confirm_timeout)
        else:
            problems.append(
                f"{set_aside} set-aside tasks remain in the source broker, because RabbitMQ cannot hold them. Switch back to that broker, "
                "run `celery-platform backlog replay NAME` or `celery-platform backlog delete NAME`, and move the tasks again."
            )
    if undeclared:
        problems.append(f"Cannot move the scheduled tasks of queues that are no longer declared: {', '.join(sorted(undeclared))}")
    if unfinished:
        problems.append(f"The source broker stopped delivering, and tasks remain in: {', '.join(unfinished)}. Run the command again.")
    if problems:
        raise LookupError("\n".join(problems))
    return moved


def waiting_messages(source: Celery, settings: Settings, unfinished: list[str]) -> Iterator[tuple[str, Message]]:
    """Yield every held, delayed, unacknowledged and queued message of a broker, with its queue. For `unfinished`, see `_messages`."""
    with source.connection_for_read() as connection:
        connection.ensure_connection(max_retries=3)
        delayed, lanes = [], []
        if settings.uses_redis_broker:
            with connection.channel() as channel:
                _requeue_unacknowledged(channel)
                for name in source.amqp.queues:
                    scheduling.release(channel, name)
        else:
            delayed = [Queue(level_name(level)) for level in reversed(range(MAX_NUMBER_OF_BITS_TO_USE))]
            with connection.channel() as channel:
                lanes = [lane for lane in held.list_lanes(channel) if held.length(channel, lane)]
        for lane in lanes:
            yield from ((lane.queue, message) for message in _messages(connection, held.name_of(lane), settings, unfinished))
        # Follow the direction in which delayed tasks travel, so that none moves into a queue that is already drained.
        for queue in (*delayed, *source.amqp.queues.values()):
            for message in _messages(connection, queue.name, settings, unfinished):
                yield DELAY_PREFIX.sub("", message.delivery_info["routing_key"]) if queue in delayed else queue.name, message


def endpoints(url: str) -> set[tuple[str | None, int, str]]:
    """Return the host, port and database or vhost of each server in a broker URL. The user is ignored."""
    return {(*node.address, node.path.strip("/") or "0") for node in parse_nodes(url)}


def source_app(settings: Settings, url: str, password: str) -> tuple[Celery, Settings]:
    """Return an application and its settings for the source broker, with the deployment's queues."""
    source_settings = replace(settings, broker_url=url, broker_password=SecretStr(password), declare_queues=False)
    app = Celery("other", set_as_current=False)
    app.conf.update(configuration.celery_config(source_settings))
    if source_settings.uses_redis_broker:
        # kombu's own transport reads only the lists of these steps.
        app.conf.broker_transport_options |= {"priority_steps": list(PRIORITIES)}
    transport.use_transport()
    redis_transport.install(app, source_settings)
    return app, source_settings


def _messages(connection: Connection, name: str, settings: Settings, unfinished: list[str]) -> Iterator[Message]:
    """Yield as many messages as a queue holds now, and ignore later arrivals. Unacknowledged messages return to the queue.

    The queue's name is added to `unfinished` if the broker stops delivering before the queue is empty.
    """
    with connection.channel() as channel:

        def length() -> int:
            return int(channel._size(name) if settings.uses_redis_broker else held.declare_passively(channel, name).message_count)

        remaining = length()
        channel.basic_qos(0, PREFETCH, False)
        received: deque[Message] = deque()
        options = {"on_message": received.append, "on_decode_error": lambda message, _: received.append(message)}
        consumer = connection.Consumer([Queue(name)], channel=channel, auto_declare=False, **options)
        consumer.consume()
        while remaining:
            if not received:
                try:
                    connection.drain_events(timeout=IDLE_TIMEOUT)
                except TimeoutError:
                    if length():
                        unfinished.append(name)
                    return
            while remaining and received:
                yield received.popleft()
                remaining -= 1


def _requeue_unacknowledged(channel: Any) -> None:
    """Requeue the unacknowledged messages of the source's stopped workers, without waiting for their leases to expire."""
    with channel.conn_or_acquire() as client:
        for tag in client.zrange(channel.unacked_index_key, 0, -1):
            channel.qos.restore_by_tag(tag.decode(), client)


def deliver_delayed(message: Message, store: Store) -> bool:
    """Call `deliver` for a message from one of RabbitMQ's delay queues."""
    return deliver(Original.of(message, DELAY_PREFIX.sub("", message.delivery_info["routing_key"])), store)


def deliver(original: Original, store: Store) -> bool:
    """Publish a task with its remaining delay. Return False if it can never be published and was stored as a dead letter instead."""
    try:
        if PARKED_HEADER not in original.headers:
            _send(original, store)
            return True
        letter = store.unparked(original)
    except UNREADABLE_ERRORS as error:
        # No worker could have run it on the source broker either.
        letter = unreadable_letter(original, error)
    except Exception as error:
        if not is_too_large(error):
            raise
        now = time.time()
        letter = replace(unreadable_letter(original, error), task=storable(original.task), reason=REJECTED, received=now, failed=now)
    store.add(letter)
    return False


def _send(original: Original, store: Store) -> None:
    """Publish a task to its queue on the current broker, with the delay that remains until its ETA."""
    original = original.counted(int(original.headers.get(RUNS_HEADER) or 0))
    eta = original.headers.get("eta")
    # As in a worker, an ETA without a time zone is in UTC.
    delay = math.ceil(maybe_make_aware(maybe_iso8601(eta)).timestamp() - time.time()) if eta else 0
    store.send(replace(original, exchange=original.queue, routing_key=original.queue), max(0, delay))
