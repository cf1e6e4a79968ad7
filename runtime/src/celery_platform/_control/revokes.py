"""Gives a worker the revokes that are stored in the broker (revoke_stores.py).

A sender stores a revoke and then broadcasts it, and a worker opens its mailbox and then reads the store. So each revoke arrives in at
least one way, and a task costs no lookup. This replaces Celery's exchange between starting workers (mingle).
"""

from __future__ import annotations

import logging
import math
import os
import time
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from celery import Celery, bootsteps, signals
from celery.worker import state
from celery.worker.control import control_command

from celery_platform._brokers.errors import BROKER_ERRORS
from celery_platform._compat import extensions
from celery_platform._control import revoke_stores
from celery_platform._control.revoke_stores import REVOKE_COMMANDS, STORED, RedisRevokes, RevokeStore, decode, revokes_in, stamp_pairs
from celery_platform._core import layout
from celery_platform._legacy import revokes as legacy
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from celery.worker.consumer import Consumer
    from celery.worker.request import Request
    from kombu.asynchronous.timer import Entry

logger = logging.getLogger("celery_platform.revokes")

#: The control command that makes workers read the store again.
LOAD_COMMAND = "load_revokes"
#: Seconds that a worker waits for other readers of the store, and after which it repeats a failed reading.
READ_WAIT, RETRY_INTERVAL = 20, 5
#: The most seconds between a busy worker's checks of Redis, which drops broadcasts until a subscription is complete.
POLL_INTERVAL = 1


class _Revokes:
    """Copies the stored revokes into Celery's state."""

    def __init__(self, store: RevokeStore, prefix: str) -> None:
        self.store, self._prefix = store, prefix
        self._stamps: set[str] = set()
        self._digests: set[bytes] = set()
        self._polled = -math.inf

    def load(self, wait: float) -> list[str]:
        """Apply and return all stored revokes. Raises BROKER_ERRORS."""
        revokes = self.store.read(wait)
        self.apply(revokes)
        if isinstance(self.store, RedisRevokes):
            self._digests = legacy.scheduled_digests(self.store.client, self._prefix)
        return revokes

    def apply(self, revokes: Iterable[str]) -> None:
        """Make the worker discard the tasks that these revokes name."""
        for revoke in revokes:
            entry = decode(revoke)
            if isinstance(entry, list):
                if revoke not in self._stamps:
                    self._stamps.add(revoke)
                    state.revoked_stamps.setdefault(entry[0], []).append(entry[1])
            elif entry is not None:
                state.revoked.add(entry)

    def poll(self, request: Request) -> None:
        """Read the latest revokes from Redis when a task is received. Celery checks its state again before it runs the task."""
        if self._digests:
            stamps = request.stamps or {}
            pairs = stamp_pairs({header: stamps[header] for header in request.stamped_headers or () if header in stamps})
            if not self._digests.isdisjoint(map(legacy.digest, (request.id, *pairs))):
                state.revoked.add(request.id)
        if isinstance(self.store, RedisRevokes) and time.monotonic() - self._polled >= POLL_INTERVAL:
            try:
                self.apply(self.store.read_new())
            except BROKER_ERRORS as error:
                logger.warning("Cannot read the latest revokes: %s: %s", type(error).__name__, error)
            self._polled = time.monotonic()


class _Loader(bootsteps.StartStopStep):
    """Reads the store on each connection, before the worker consumes tasks."""

    requires = ("celery.worker.consumer.control:Control",)
    timer: Entry | None = None

    def start(self, consumer: Consumer) -> None:
        self.stop(consumer)
        self._load(consumer, READ_WAIT)
        if consumer.pool.is_green and not self.timer:
            # A greenlet opens the mailbox, and may not have finished.
            self.timer = consumer.timer.call_after(RETRY_INTERVAL, self._load, (consumer, 0))

    def stop(self, consumer: Consumer) -> None:
        if self.timer:
            self.timer.cancel()
        self.timer = None

    shutdown = stop

    def _load(self, consumer: Consumer, wait: float) -> None:
        file = legacy.RevokeFile(consumer.hostname)
        saved = [revoke for revoke in file.read() if decode(revoke) is not None]
        consumer.revokes.apply(saved)
        try:
            stored = set(consumer.revokes.load(wait))
            if missing := [revoke for revoke in saved if revoke not in stored]:
                consumer.revokes.store.add(missing)
                consumer.app.control.broadcast(LOAD_COMMAND)
        except BROKER_ERRORS as error:
            logger.error("Cannot use the revokes in %s, so revoked tasks may run: %s: %s", layout.REVOKES, type(error).__name__, error)
            if not revoke_stores.is_missing(error):
                self.timer = consumer.timer.call_after(RETRY_INTERVAL, self._load, (consumer, 0))
        else:
            file.mark_imported()


class _Consumer(extensions.Wrapper):
    revokes: _Revokes

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options | {"without_mingle": True})


@control_command(name=LOAD_COMMAND, visible=False)  # type: ignore[untyped-decorator]
def load_revokes(worker: Any) -> dict[str, str]:
    """Read the revokes that were copied into the store. A broadcast of old revokes would overwrite the states of their tasks."""
    return {"ok": f"{len(worker.consumer.revokes.load(READ_WAIT))} revokes loaded"}


def install(app: Celery, settings: Settings) -> None:
    """Make an application's workers use the store. Call this before `authorization.install`, which validates the commands."""
    store = revoke_stores.revoke_store(app, settings)
    if store is None:
        return
    revokes = _Revokes(store, settings.key_prefix)
    base: Any = app.control.mailbox.node_cls

    class RevokeNode(base):
        def handle(self, method: str, arguments: Any = None) -> Any:
            if method not in REVOKE_COMMANDS:
                return super().handle(method, arguments)
            arguments = dict(arguments or {})
            is_stored = arguments.pop(STORED, False)
            reply = super().handle(method, arguments)
            try:
                if not is_stored:
                    revokes.store.add(revokes_in(method, arguments))
            except BROKER_ERRORS as error:
                logger.error("Cannot store a revoke, so it ends when this worker stops: %s: %s", type(error).__name__, error)
                return {"error": f"revoked only until this worker stops: {error}"}
            return reply

    def poll(sender: Consumer, request: Request, **_: object) -> None:
        if sender.app is app:
            revokes.poll(request)

    app.control.mailbox.node_cls = RevokeNode
    extensions.add("consumer", type("Consumer", (_Consumer, extensions.Wrapper), {"revokes": revokes}), app)
    app.steps["consumer"].add(_Loader)
    if settings.uses_redis_broker:
        signals.task_received.connect(poll, weak=False)
    if "CELERY_WORKER_REVOKE_EXPIRES" not in os.environ:
        # Once Celery's set is full, it drops all revokes that are older than three hours. A countdown can be longer.
        state.revoked.expires = 0
