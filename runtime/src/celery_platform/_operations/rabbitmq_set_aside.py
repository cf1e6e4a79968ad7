"""Stores set-aside tasks in one RabbitMQ queue. Only a restore adds to it, because waiting tasks cannot be picked out of a queue."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, NamedTuple

from amqp.exceptions import AccessRefused, NotFound
from kombu.entity import Exchange, Queue

from celery_platform._brokers import writes
from celery_platform._brokers.rabbitmq.browsing import Snapshot, is_absent
from celery_platform._brokers.redis.message import bounded_name
from celery_platform._brokers.redis.set_aside import Group
from celery_platform._compat.queue_counts import declare_passively
from celery_platform._core import layout
from celery_platform._core.spool import Spool
from celery_platform._dead_letters.model import Original
from celery_platform._dead_letters.rabbitmq_store import DELIVERY_LIMIT, RabbitStore, windowed

#: The header with the task's queue and the Unix time at which it was set aside, separated by a space.
ORIGIN_HEADER = "celery_platform_set_aside"
QUEUE = Queue(
    layout.SET_ASIDE_QUEUE,
    Exchange(layout.DEAD_LETTERS, type="direct"),
    routing_key=layout.SET_ASIDE_QUEUE,
    queue_arguments={"x-queue-type": "quorum", "x-delivery-limit": DELIVERY_LIMIT},
)


class SetAsideTask(NamedTuple):
    """A set-aside task, and the tag of the delivery that holds it."""

    original: Original
    since: float
    tag: int

    @property
    def group(self) -> Group:
        """The queue and the name by which `backlog` selects the task. All priorities share a group."""
        return Group(self.original.queue, 0, bounded_name(self.original.task))


def add(store: RabbitStore, original: Original, now: float) -> None:
    """Set a task aside. Raises the errors of kombu and py-amqp."""
    marked = replace(original, headers=original.headers | {ORIGIN_HEADER: f"{original.queue} {now:.0f}"})

    def publish(copy: Original) -> None:
        store.publish_copy(copy, exchange=QUEUE.exchange, routing_key=QUEUE.routing_key, declare=[QUEUE])

    marked.publish(publish)


def count(connection: Any) -> int | None:
    """Return the number of set-aside tasks without delivering any. None while a command reads them. Raises the broker's errors."""
    with connection.channel() as channel:
        try:
            _, ready, readers = declare_passively(channel, QUEUE.name)
        except (AccessRefused, NotFound) as error:
            if not is_absent(error):
                raise
            return 0
    return None if readers else int(ready)


def _task(message: Any) -> SetAsideTask:
    queue, _, since = str((message.headers or {}).get(ORIGIN_HEADER, "?")).partition(" ")
    return SetAsideTask(Original.of(message, queue).without(ORIGIN_HEADER), int(since) if since.isdecimal() else 0, message.delivery_tag)


class SetAsideTasks:
    """The selected tasks of a reading, in the order of their queue."""

    def __init__(self, tasks: Spool[SetAsideTask], remove: Callable[[int], None]) -> None:
        self._tasks, self._remove = tasks, remove

    def __iter__(self) -> Iterator[SetAsideTask]:
        return iter(self._tasks)

    def __len__(self) -> int:
        return len(self._tasks)

    def delete(self) -> None:
        """Remove the tasks."""
        for task in self:
            self._remove(task.tag)

    def take(self, store: object, write: Callable[[Original], object]) -> Iterator[SetAsideTask]:
        """Pass each task to a function that writes to `store`, and yield it once it is removed. An interruption may duplicate tasks."""
        for task, _ in windowed(store, self, lambda one: write(one.original)):
            self._remove(task.tag)
            yield task


@contextmanager
def reading(store: RabbitStore, selects: Callable[[SetAsideTask], bool] = lambda _: True) -> Iterator[SetAsideTasks]:
    """Yield the selected set-aside tasks. Those that the block does not remove return to the queue.

    Raises:
        QueueInUse: if another command is reading them.
        OutcomeUnknown: if RabbitMQ does not confirm the removals.
    """
    with store.app.connection_for_write(heartbeat=0) as connection, Spool[SetAsideTask]() as tasks:
        connection.ensure_connection(max_retries=max(1, len(connection.alt)))

        def receive(message: Any) -> None:
            if selects(task := _task(message)):
                tasks.add(task)

        try:
            snapshot = Snapshot(QUEUE(connection.channel()), receive)
        except (AccessRefused, NotFound) as error:
            if not is_absent(error):
                raise
            yield SetAsideTasks(tasks, lambda _: None)
            return
        try:
            yield SetAsideTasks(tasks, snapshot.remove)
        finally:
            with writes.unknown_if_interrupted("Set-aside tasks may have been removed"):
                snapshot.confirm_removals()
