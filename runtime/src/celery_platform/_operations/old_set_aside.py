"""Reads the tasks that a restore of version 0.10.0 set aside in a RabbitMQ queue. They are now dead letters with the reason `restored`."""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any

from amqp.exceptions import AccessRefused, NotFound
from kombu.entity import Queue

from celery_platform._brokers import writes
from celery_platform._brokers.rabbitmq.browsing import Snapshot, is_absent
from celery_platform._core import layout
from celery_platform._core.recovery_rules import ORDER_STEP
from celery_platform._core.spool import Spool
from celery_platform._dead_letters.model import DeadLetter, Original, restored_letter
from celery_platform._dead_letters.rabbitmq_store import RabbitStore, windowed
from celery_platform._dead_letters.store import Store

#: The header with the task's queue and the Unix time at which it was set aside, separated by a space.
ORIGIN_HEADER = "celery_platform_set_aside"


def original_of(message: Any) -> Original:
    """Return a set-aside task, addressed to the queue that it came from."""
    queue = str((message.headers or {}).get(ORIGIN_HEADER, "?")).partition(" ")[0]
    return replace(Original.of(message, queue).without(ORIGIN_HEADER), exchange=queue, routing_key=queue)


def move_to_letters(source: RabbitStore, store: Store) -> int:
    """Store the set-aside tasks of a broker as dead letters, and return their number. The next call finishes an interrupted one.

    Raises:
        QueueInUse: if another command is reading them.
        OutcomeUnknown: if RabbitMQ does not confirm the removals.
    """
    with source.app.connection_for_write(heartbeat=0) as connection, Spool[tuple[DeadLetter, int]]() as letters:
        connection.ensure_connection(max_retries=max(1, len(connection.alt)))
        start = time.time()

        def receive(message: Any) -> None:
            letters.add((restored_letter(original_of(message), start + len(letters) * ORDER_STEP), message.delivery_tag))

        try:
            snapshot = Snapshot(Queue(layout.OLD_SET_ASIDE_QUEUE, no_declare=True)(connection.channel()), receive)
        except (AccessRefused, NotFound) as error:
            if not is_absent(error):
                raise
            return 0
        for (_, tag), _ in windowed(store, letters, lambda pair: store.add(pair[0])):
            snapshot.remove(tag)
        with writes.unknown_if_interrupted("Set-aside tasks may have been removed"):
            snapshot.confirm_removals()
        return len(letters)
