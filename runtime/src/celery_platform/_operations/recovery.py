"""Saves the part of RabbitMQ's data that an application can read, and restores a backup of RabbitMQ into either broker.

_core/recovery_rules.py describes the lines. A restore only adds data, and skips what the broker has, so it can be repeated.
"""

from __future__ import annotations

import base64
import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import Any

import amqp
from celery import Celery
from kombu.transport import pyamqp

from celery_platform._control.revoke_stores import Revokes, encode, newer, revoke_store, stored_revokes
from celery_platform._control.scheduled_tasks import ScheduledTasks
from celery_platform._core import recovery_rules as rules
from celery_platform._core.revoke_rules import is_revoked
from celery_platform._core.spool import SpooledSet
from celery_platform._dead_letters.model import UNREADABLE_ERRORS, DeadLetter, Original, task_id_of
from celery_platform._dead_letters.rabbitmq_store import RabbitStore, windowed
from celery_platform._dead_letters.store import DocumentStore, Store
from celery_platform._operations import backlog, rabbitmq_set_aside, transfer
from celery_platform.settings import Settings

#: Saved items that cannot be decoded.
UNREADABLE = "unreadable"


@dataclass(frozen=True)
class Request:
    """What the controller knows about a restore."""

    #: Whether future countdowns are scheduled again. If the broker has not lost its data, a missing countdown was cancelled or run early.
    reschedule: bool = True
    only_dead_letters: bool = False
    #: Task IDs from the history of operations.
    revoked: list[str] = field(default_factory=list)
    purged: list[str] = field(default_factory=list)
    #: The IDs of the tasks in RabbitMQ's delay queues and paused queues, which an application cannot read.
    present: list[str] = field(default_factory=list)
    dry_run: bool = False


def saved_lines(app: Celery, store: Store, settings: Settings) -> Iterator[str]:
    """Yield the lines for the revokes and the dead letters. Raises the errors of kombu and its drivers."""
    for revoke, when in stored_revokes(app, settings).items():
        yield rules.line(rules.REVOKE, revoke=revoke, time=when)
    documents = DocumentStore(app)
    for letter in store.each():
        yield rules.line(rules.DEAD_LETTERS, document=documents.write(letter))


def _original(saved: dict[str, Any]) -> Original:
    raw = amqp.Message(base64.b64decode(saved["body"]))
    raw._load_properties(raw.CLASS_ID, base64.b64decode(saved["properties"]), 0)
    raw.delivery_info = {"delivery_tag": 0}
    message = pyamqp.Message(raw)
    queue = saved["queue"]
    if saved["saved"] == rules.SET_ASIDE:
        queue = str(message.headers.get(rabbitmq_set_aside.ORIGIN_HEADER, "?")).partition(" ")[0]
    return transfer.readdressed(Original.of(message, queue).without(rabbitmq_set_aside.ORIGIN_HEADER))


class Restore:
    """One restore of an application's lines. Methods raise the errors of kombu and its drivers."""

    def __init__(self, app: Celery, store: Store, settings: Settings, request: Request) -> None:
        self._app, self._store, self._settings, self._request = app, store, settings, request
        #: Numbers by kind, and by the reason for skipping.
        self.added: Counter[str] = Counter()
        self.skipped: Counter[str] = Counter()
        self._revokes = stored_revokes(app, settings) | dict.fromkeys(map(encode, request.revoked), time.time())
        self._new_revokes: Revokes = {}
        self._purged = set(request.purged)

    def _waiting_ids(self) -> Iterator[str]:
        if isinstance(self._store, RabbitStore):
            with rabbitmq_set_aside.reading(self._store) as tasks:
                yield from (task.original.id for task in tasks)
            return
        with self._app.pool.acquire(block=True) as connection, connection.default_channel.conn_or_acquire() as client:
            yield from (task.id for task in ScheduledTasks(connection.default_channel, client, self._app.amqp.queues))
        with backlog.open_store(self._settings) as set_aside:
            yield from set_aside.task_ids()

    def run(self, lines: Iterable[str]) -> None:
        """Add what the broker lacks. The revokes must precede the tasks."""
        with SpooledSet() as self._letters, SpooledSet() as self._tasks, backlog.adding(self._store, self._settings) as set_aside:
            for letter in self._store.each():
                self._letters.add(letter.key)
                self._tasks.add(task_id_of(letter.id))
            for id in chain(self._request.present, self._waiting_ids()):
                self._tasks.add(id)
            steps = filter(None, (self._step(json.loads(text), set_aside) for text in lines))
            if self._request.dry_run:
                self.added.update(kind for kind, _ in steps)
                return
            self.added.update(kind for (kind, _), _ in windowed(self._store, steps, lambda step: step[1]()))
        if self._new_revokes and (revokes := revoke_store(self._app, self._settings)):
            revokes.add(self._new_revokes)

    def _step(self, saved: dict[str, Any], set_aside: Callable[[Original], None]) -> tuple[str, Callable[[], object]] | None:
        """Return the kind under which an item is restored, and the function that writes it. None if it is skipped."""
        if saved["saved"] == rules.REVOKE:
            if not self._request.only_dead_letters:
                # A backup of 0.10.0 has no times.
                when = saved.get("time") or self._revokes.get(saved["revoke"]) or time.time()
                new = newer({saved["revoke"]: when}, self._revokes)
                self._revokes |= new
                self._new_revokes |= new
            return None
        try:
            if saved["saved"] == rules.DEAD_LETTERS:
                letter = DocumentStore(self._app).read(saved["document"])
                return (rules.DEAD_LETTERS, partial(self._store.add, letter)) if self._wants_letter(letter) else None
            if self._request.only_dead_letters:
                return None
            original = _original(saved)
        except UNREADABLE_ERRORS:
            self.skipped[UNREADABLE] += 1
            return None
        if not self._wants_task(original):
            return None
        is_future = saved["saved"] == rules.SCHEDULED and rules.due_time(original.headers) > time.time()
        if is_future and self._request.reschedule and original.queue in self._app.amqp.queues:
            return rules.SCHEDULED, partial(transfer.deliver, original, self._store)
        return rules.SET_ASIDE, partial(set_aside, original)

    def _wants_letter(self, letter: DeadLetter) -> bool:
        if letter.key in self._letters:
            self.skipped[rules.PRESENT] += 1
            return False
        if not self._purged.isdisjoint((rules.ALL, task_id_of(letter.id), letter.key)):
            self.skipped[rules.PURGED] += 1
            return False
        return True

    def _wants_task(self, original: Original) -> bool:
        # A countdown that moved to the next delay queue during the backup was saved twice.
        if not self._tasks.add(original.id):
            self.skipped[rules.PRESENT] += 1
            return False
        if is_revoked(original.headers, self._revokes, encode):
            self.skipped[rules.REVOKED] += 1
            return False
        return True
