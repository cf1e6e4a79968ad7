"""Gives a worker the revokes that are stored in the broker (revoke_stores.py) and on its disk (revoke_file.py).

A sender stores a revoke and then broadcasts it, and a worker opens its mailbox and then reads the store. So each revoke arrives in at
least one way, and a task costs no lookup. This replaces Celery's exchange between starting workers (mingle).

A broadcast goes into Celery's own state, where it stops every matching task until the worker restarts. A stored revoke has an
end (_core/revoke_rules.py).
"""

from __future__ import annotations

import heapq
import logging
import math
import os
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from celery import Celery, bootsteps, signals
from celery.worker import state
from celery.worker.consumer import Consumer
from celery.worker.control import control_command
from celery.worker.request import Request

from celery_platform._brokers.errors import BROKER_ERRORS
from celery_platform._compat import extensions
from celery_platform._control import revoke_dating, revoke_stores
from celery_platform._control.revoke_file import RevokeFile
from celery_platform._control.revoke_stores import READ_WAIT, REVOKE_COMMANDS, STORED, RedisRevokes, Revokes, RevokeStore, decode, encode
from celery_platform._control.validation import without_missing_ids
from celery_platform._core import layout, patching, revoke_rules
from celery_platform._core.messages import is_number
from celery_platform._core.sd_notify import notify
from celery_platform._legacy import revokes as legacy
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from kombu.asynchronous.timer import Entry
    from kombu.utils.limits import TokenBucket

logger = logging.getLogger("celery_platform.revokes")

#: The control command that makes workers read the store again.
LOAD_COMMAND = "load_revokes"
#: Seconds after which a worker repeats a failed reading.
RETRY_INTERVAL = 5
#: Seconds between two checks whether Redis has lost revokes, and after a failed check, which may have blocked the event loop.
CHECK_INTERVAL, CHECK_BACKOFF = 5, 60
#: The most seconds between a busy worker's checks of Redis, which drops broadcasts until a subscription is complete.
POLL_INTERVAL = 1
#: The maximum number of revokes that a worker keeps beyond the limit. Finding the oldest takes too long to do it for each new revoke.
MAX_EXCESS = 500

#: The revokes in this worker's memory.
_known: Revokes = {}
_digests = legacy.Digests()


def is_revoked(headers: Mapping[str, Any]) -> bool:
    """Return whether a stored revoke stops the task with these message headers."""
    if _known and revoke_rules.is_revoked(headers, _known, encode):
        return True
    if _known and revoke_rules.is_cancelled(headers, _known):
        return True
    return _digests.match(headers)


def _has_stored_revoke(request: Request) -> bool:
    return is_revoked(request.message.headers | {"id": request.id})


def _forget_oldest() -> None:
    for oldest in heapq.nsmallest(len(_known) - layout.MAX_REVOKES, _known, key=_known.__getitem__):
        del _known[oldest]


def _process_start() -> float:
    """Return the Unix time at which this process started. Importing the application can take long."""
    try:
        # The field `starttime` of proc_pid_stat(5).
        ticks = int(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[19])
    except OSError:
        return time.time()
    return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + ticks / os.sysconf("SC_CLK_TCK")


def _keep_alive(consumer: Consumer) -> None:
    """Ping the watchdog and send heartbeats while the worker waits for other readers of RabbitMQ."""
    notify("WATCHDOG=1")
    # Ignore a lost connection, which the event loop handles.
    with suppress(*BROKER_ERRORS):
        if consumer.connection.connected:
            consumer.connection.connection.send_heartbeat()


class _Copies:
    """Keeps the revokes in the broker, in memory and on disk in agreement."""

    def __init__(self, store: RevokeStore, prefix: str) -> None:
        self.store, self._prefix = store, prefix
        self._file: RevokeFile | None = None
        self._started = _process_start()
        self._polled = -math.inf

    def open_file(self, hostname: str) -> None:
        """Read the worker's file, unless it is open, or the worker has no state directory (systemd.exec(5))."""
        directory = os.environ.get("STATE_DIRECTORY", "").partition(":")[0]
        if directory and not self._file:
            file = RevokeFile(directory, hostname)
            self.learn(file.read())
            self._file = file

    def learn(self, revokes: Revokes) -> None:
        """Apply revokes, and save those that are new to this worker."""
        new = revoke_stores.newer(revokes, _known)
        if not new:
            return
        for revoke, when in new.items():
            if when >= self._started and not isinstance(entry := decode(revoke), list):
                # The worker may have missed the broadcast, so add the ID to Celery's set as the broadcast would have.
                state.revoked.add(entry)
        _known.update(new)
        if len(_known) > layout.MAX_REVOKES + MAX_EXCESS:
            _forget_oldest()
        if self._file:
            self._file.add(new, _known)

    def load(self, consumer: Consumer, wait: float) -> Revokes:
        """Apply and return the stored revokes. Raises BROKER_ERRORS."""
        stored = self.store.read(wait, partial(_keep_alive, consumer))
        self.learn(stored)
        # Drop the revokes that the broker has dropped at its limit, so that they are not mistaken for lost revokes.
        _forget_oldest()
        if isinstance(self.store, RedisRevokes):
            _digests.read(self.store.client, self._prefix)
        return stored

    def poll(self) -> None:
        """Read the latest revokes from Redis when a task is received. Celery checks the request again before it runs the task."""
        if isinstance(self.store, RedisRevokes) and time.monotonic() - self._polled >= POLL_INTERVAL:
            try:
                self.learn(self.store.poll())
            except BROKER_ERRORS as error:
                logger.warning("Cannot read the latest revokes: %s: %s", type(error).__name__, error)
            self._polled = time.monotonic()


class _Loader(bootsteps.StartStopStep):
    """On each connection, before the worker consumes tasks, reads the store and adds the revokes that the broker has lost."""

    requires = ("celery.worker.consumer.control:Control",)
    timer: Entry | None = None
    check_timer: Entry | None = None

    def start(self, consumer: Consumer) -> None:
        self.stop(consumer)
        self._load(consumer, READ_WAIT)
        if consumer.pool.is_green and not self.timer:
            # With a green pool, read the store again later. A greenlet opens the mailbox, so a broadcast may still be missed now.
            self.timer = consumer.timer.call_after(RETRY_INTERVAL, self._load, (consumer, 0))
        if isinstance(consumer.revokes.store, RedisRevokes):
            self.check_timer = consumer.timer.call_after(CHECK_INTERVAL, self._check, (consumer,))

    def stop(self, consumer: Consumer) -> None:
        for timer in (self.timer, self.check_timer):
            if timer:
                timer.cancel()
        self.timer = self.check_timer = None

    shutdown = stop

    def _check(self, consumer: Consumer) -> None:
        """Store the revokes again after FLUSHDB, which closes no connection. A restore reads them from the broker."""
        current, delay = self.check_timer, CHECK_INTERVAL
        try:
            if _known and consumer.revokes.store.count() < min(len(_known), layout.MAX_REVOKES):
                self._store_lost(consumer, consumer.revokes.load(consumer, 0))
        except BROKER_ERRORS as error:
            logger.debug("Cannot check whether Redis has lost the revokes: %s: %s", type(error).__name__, error)
            delay = CHECK_BACKOFF
        # Schedule the next check only if the step has not stopped or restarted meanwhile, which can happen under gevent.
        if current and self.check_timer is current:
            self.check_timer = consumer.timer.call_after(delay, self._check, (consumer,))

    def _store_lost(self, consumer: Consumer, stored: Revokes) -> None:
        if lost := revoke_stores.newer(_known, stored, revoke_rules.CLOCK_TOLERANCE):
            consumer.revokes.store.add(lost)
            consumer.app.control.broadcast(LOAD_COMMAND)

    def _load(self, consumer: Consumer, wait: float) -> None:
        try:
            self._store_lost(consumer, consumer.revokes.load(consumer, wait))
        except BROKER_ERRORS as error:
            logger.error("Cannot use the revokes in %s, so revoked tasks may run: %s: %s", layout.REVOKES, type(error).__name__, error)
            if not revoke_stores.is_missing(error):
                self.timer = consumer.timer.call_after(RETRY_INTERVAL, self._load, (consumer, 0))


class _Consumer(extensions.Wrapper):
    revokes: _Copies

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options | {"without_mingle": True})
        self.revokes.open_file(self.hostname)

    def _limit_task(self, request: Request, bucket: TokenBucket, tokens: int) -> None:
        """Discard a revoked task before it waits for its `rate_limit`. Celery does that only for the IDs in its own set."""
        if _has_stored_revoke(request) and request.revoked():
            return
        super()._limit_task(request, bucket, tokens)

    def _limit_post_eta(self, request: Request, bucket: TokenBucket, tokens: int) -> None:
        """Discard a revoked task with an ETA in the same way, and lower the prefetch limit that Celery raised for it."""
        if _has_stored_revoke(request) and request.revoked():
            self.qos.decrement_eventually()
            return
        super()._limit_post_eta(request, bucket, tokens)


class _CheckedRequest(Request):
    def revoked(self) -> bool:
        if super().revoked():
            return True
        # Stored revokes are not added to Celery's set of IDs, which would also stop a task that is sent again with this ID.
        if not _has_stored_revoke(self):
            return False
        logger.info("Discarding revoked task: %s[%s]", self.name, self.id)
        self._announce_revoked("revoked", False, None, False)
        return True


@control_command(name=LOAD_COMMAND, visible=False)  # type: ignore[untyped-decorator]
def load_revokes(worker: Any, only_new: bool = False) -> dict[str, str]:
    """Read the revokes that were copied into the store. A broadcast of old revokes would overwrite the states of their tasks."""
    copies = worker.consumer.revokes
    if only_new and isinstance(copies.store, RedisRevokes):
        copies.learn(copies.store.read_new())
        return {"ok": "new revokes loaded"}
    return {"ok": f"{len(copies.load(worker.consumer, READ_WAIT))} revokes loaded"}


def install(app: Celery, settings: Settings) -> None:
    """Make an application's workers use the store. Call this before `authorization.install`, which validates the commands.

    Raises:
        UnsupportedVersion: if Celery lacks a method that is overridden here.
    """
    patching.require(Consumer, "_limit_task", "_limit_post_eta")
    store = revoke_stores.revoke_store(app, settings)
    if store is None:
        return
    copies = _Copies(store, settings.key_prefix)
    base: Any = app.control.mailbox.node_cls

    class RevokeNode(base):
        def handle(self, method: str, arguments: Any = None) -> Any:
            if method not in REVOKE_COMMANDS:
                return super().handle(method, arguments)
            arguments = without_missing_ids(arguments or {})
            stored = arguments.pop(STORED, None)
            reply = super().handle(method, arguments)
            try:
                revokes = revoke_stores.revokes_in(method, arguments)
                # Use the current time unless the command has one. Only a sender that has stored the revoke includes its time.
                copies.learn(dict.fromkeys(revokes, stored if isinstance(stored, float) and is_number(stored) else time.time()))
                if not stored:
                    copies.store.add(dict.fromkeys(revokes))
            except BROKER_ERRORS as error:
                logger.error("Cannot store a revoke, so other workers may miss it: %s: %s", type(error).__name__, error)
                return {"error": f"revoked only on this worker: {error}"}
            return reply

    def poll(sender: Consumer, **_: object) -> None:
        if sender.app is app:
            copies.poll()

    app.control.mailbox.node_cls = RevokeNode
    extensions.add("consumer", type("_Consumer", (_Consumer, extensions.Wrapper), {"revokes": copies}), app)
    extensions.add("request", _CheckedRequest, app)
    revoke_dating.install_worker(app)
    app.steps["consumer"].add(_Loader)
    if settings.uses_redis_broker:
        signals.task_received.connect(poll, weak=False)
