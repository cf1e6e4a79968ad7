"""Saves the part of RabbitMQ's data that an application can read, and restores a backup of RabbitMQ into either broker.

_core/recovery_rules.py describes the lines, and decides about each. A restore skips the items that the broker already has, so it can be
repeated.
"""

from __future__ import annotations

import base64
import hashlib
import json
import logging
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any

import amqp
from celery import Celery
from celery.backends.base import DisabledBackend
from kombu.transport import pyamqp

from celery_platform._brokers.redis.walking import ListWalk
from celery_platform._control.revoke_stores import Revokes, encode, newer, revoke_store, stored_revokes
from celery_platform._control.scheduled_tasks import ScheduledTasks
from celery_platform._core import layout
from celery_platform._core import recovery_rules as rules
from celery_platform._core.messages import MALFORMED_ERRORS
from celery_platform._core.revoke_rules import CREATED_HEADER, is_cancelled, is_revoked, may_be_unscheduled
from celery_platform._core.spool import SpooledSet
from celery_platform._dead_letters.model import UNREADABLE_ERRORS, DeadLetter, Original, restored_letter, task_id_of
from celery_platform._dead_letters.rabbitmq_store import RabbitStore, windowed
from celery_platform._dead_letters.store import DocumentStore, Store
from celery_platform._operations import backlog, old_set_aside, transfer
from celery_platform._results import ordering
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.dead_letters")

#: Saved items that cannot be decoded.
UNREADABLE = "unreadable"

#: A decision, and the function that carries it out.
Step = tuple[str, Callable[[], object]]


def saved_lines(app: Celery, store: Store, settings: Settings) -> Iterator[str]:
    """Yield the lines for the revokes and the dead letters. Raises the errors of kombu and its drivers."""
    for revoke, when in stored_revokes(app, settings).items():
        yield rules.line(rules.REVOKE, revoke=revoke, time=when)
    documents = DocumentStore(app)
    for letter in store.each():
        yield rules.line(rules.DEAD_LETTERS, document=documents.write(letter))


def _original(line: dict[str, Any]) -> Original:
    raw = amqp.Message(base64.b64decode(line["body"]))
    raw._load_properties(raw.CLASS_ID, base64.b64decode(line["properties"]), 0)
    raw.delivery_info = {"delivery_tag": 0}
    message = pyamqp.Message(raw)
    if line["saved"] == rules.SET_ASIDE:
        return transfer.readdressed(old_set_aside.original_of(message))
    return transfer.readdressed(Original.of(message, line["queue"]))


def _ids_in_redis(app: Celery, settings: Settings) -> Iterator[str]:
    """Yield the IDs of the scheduled, queued and set-aside tasks."""
    with app.pool.acquire(block=True) as connection, connection.default_channel.conn_or_acquire() as client:
        yield from (task.id for task in ScheduledTasks(connection.default_channel, client, app.amqp.queues))
    with backlog.open_store(settings) as store:
        keys = [store.prefix + layout.list_key(queue, priority) for queue in app.amqp.queues for priority in layout.PRIORITIES]
        keys += [store.key(stored.group) for stored in store.groups()]
        for key in keys:
            for step in ListWalk(store.client, key):
                yield from map(_id_of, step.messages)


def _id_of(message: bytes) -> str:
    try:
        return str(json.loads(message)["headers"]["id"])
    except MALFORMED_ERRORS:
        return ""


class Restore:
    """One restore of an application's lines. Methods raise the errors of kombu and its drivers.

    `present` has the IDs of the tasks in RabbitMQ's queues, which an application cannot read without delivering them.
    """

    def __init__(self, app: Celery, store: Store, settings: Settings, situation: rules.Situation, present: Iterable[str]) -> None:
        if not re.search(r"(^|\+)(redis|sentinel)", str(app.conf.result_backend)):
            # Another backend keeps its own counts of chords, so the results that Redis has lost belong to other applications.
            situation = replace(situation, has_lost_results=False)
        self._app, self._store, self._settings, self._situation = app, store, settings, situation
        #: The number of items by decision.
        self.added: Counter[str] = Counter()
        self.skipped: Counter[str] = Counter()
        self._revokes = stored_revokes(app, settings)
        self._new_revokes: Revokes = {}
        #: The live tasks and dead letters by ID. Several messages can have one ID, so each is matched with one saved message.
        self._live = Counter(present)
        self._reads_results = True
        self._last_failed = time.time()

    def run(self, lines: Iterable[str], dry_run: bool = False) -> None:
        """Add the items that the broker lacks. The revokes must precede the tasks."""
        with SpooledSet() as self._letters, SpooledSet() as self._seen:
            for letter in self._store.each():
                self._letters.add(letter.key)
                self._live[task_id_of(letter.id)] += 1
            if not isinstance(self._store, RabbitStore):
                self._live.update(_ids_in_redis(self._app, self._settings))
            steps = self._steps(lines)
            if dry_run:
                self.added.update(decision for decision, _ in steps)
                return
            self.added.update(decision for (decision, _), _ in windowed(self._store, steps, lambda step: step[1]()))
        if self._new_revokes and (revokes := revoke_store(self._app, self._settings)):
            revokes.add(self._new_revokes)

    def _steps(self, lines: Iterable[str]) -> Iterator[Step]:
        countdowns: list[Original] = []
        for line in map(json.loads, lines):
            if line["saved"] != rules.DEAD_LETTERS and self._situation.only_dead_letters:
                continue
            if line["saved"] == rules.REVOKE:
                self._learn_revoke(line)
                continue
            try:
                item = DocumentStore(self._app).read(line["document"]) if line["saved"] == rules.DEAD_LETTERS else _original(line)
            except UNREADABLE_ERRORS:
                self.skipped[UNREADABLE] += 1
                continue
            decision = self._decide_letter(item) if isinstance(item, DeadLetter) else self._decide_task(item, line["saved"])
            if decision in rules.SKIPPED:
                self.skipped[decision] += 1
            elif isinstance(item, Original) and (line["saved"], decision) == (rules.SCHEDULED, rules.RESTORED):
                countdowns.append(item)
            else:
                yield decision, self._writer(item, decision)
        # Sort by due time. A backup has the longest delays first, but a countdown joins the back of its queue when it is due.
        for original in sorted(countdowns, key=lambda original: rules.due_time(original.headers)):
            yield rules.RESTORED, self._writer(original, rules.RESTORED)

    def _writer(self, item: DeadLetter | Original, decision: str) -> Callable[[], object]:
        if isinstance(item, DeadLetter):
            if decision == rules.DOUBTFUL:
                item = replace(item, original=replace(item.original, headers=item.original.headers | {rules.DOUBTFUL_HEADER: True}))
            return partial(self._store.add, item)
        if decision != rules.RESTORED:
            return partial(transfer.deliver, item, self._store)
        self._last_failed += rules.ORDER_STEP
        return partial(self._store.add, restored_letter(item, self._last_failed))

    def _learn_revoke(self, line: dict[str, Any]) -> None:
        # A backup of version 0.10.0 has no times for revokes, so fall back to the known time.
        when = line.get("time") or self._revokes.get(line["revoke"]) or time.time()
        new = newer({line["revoke"]: when}, self._revokes)
        self._revokes |= new
        self._new_revokes |= new

    def _decide_letter(self, letter: DeadLetter) -> str:
        id_ = task_id_of(letter.id)
        # A dead letter is identified only by its key. A live message with the same ID may be another task.
        is_stored = letter.key in self._letters
        if is_stored:
            rules.pair(self._live, id_)
        saved = rules.Saved(rules.DEAD_LETTERS, (id_, letter.key), is_present=is_stored)
        return rules.decide(saved, self._situation)

    def _decide_task(self, original: Original, kind: str) -> str:
        state = self._state(original.id)
        steps = rules.chord_steps(original.body) if state else []
        saved = rules.Saved(
            kind,
            (original.id,),
            is_present=self._is_saved_twice(original) or rules.pair(self._live, original.id),
            is_revoked=is_revoked(original.headers, self._revokes, encode),
            is_cancelled=is_cancelled(original.headers, self._revokes),
            is_opaque=rules.is_opaque(original.body),
            is_in_chord=rules.may_be_in_chord(original.headers, original.body),
            step_states=[self._state(step) for step in steps],
            is_future=rules.due_time(original.headers) > time.time(),
            may_be_unscheduled=may_be_unscheduled(original.headers, self._revokes, self._situation.taken),
            # A set-aside task cannot return to its place. Only a restore of 0.10.0 set tasks aside in RabbitMQ, and they may have run.
            has_place=kind != rules.SET_ASIDE and original.queue in self._app.amqp.queues,
            state=state,
        )
        return rules.decide(saved, self._situation)

    def _is_saved_twice(self, original: Original) -> bool:
        """Return whether a task moved between two queues during the backup. Tasks that were sent separately differ in their times."""
        times = original.headers.get("eta"), original.headers.get(CREATED_HEADER)
        return not self._seen.add(repr((original.id, original.retries, times, hashlib.sha256(original.body).hexdigest())))

    def _state(self, id_: str) -> str:
        if not self._reads_results:
            return ""
        try:
            backend = self._app.backend
            if isinstance(backend, DisabledBackend):
                return ""
            stored = backend.get_task_meta(id_, cache=False)
            # An older state belongs to an earlier use of the ID.
            return str(stored["status"]) if ordering.stored_at(backend, stored) > self._situation.taken else ""
        except UNREADABLE_ERRORS as error:
            self._reads_results = not isinstance(error, OSError)
        except Exception as error:
            # A restore needs only the broker. Without results, it leaves more tasks to the operator.
            logger.warning("Cannot read which tasks have finished: %s: %s", type(error).__name__, error)
            self._reads_results = False
        return ""
