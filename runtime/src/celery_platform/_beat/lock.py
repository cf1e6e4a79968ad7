"""Keeps one of several beats active, for schedulers that have no lock of their own.

The lock has RedBeat's key, so it also excludes a beat that runs RedBeat during a rolling deploy or a change of scheduler.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
import socket
import threading
import time
import uuid
from collections.abc import Iterator
from datetime import datetime

import redis
from celery.beat import Scheduler
from celery.utils.time import maybe_make_aware

from celery_platform._brokers.redis import lua
from celery_platform._core import sd_notify

logger = logging.getLogger("celery_platform.beat_lock")


BEAT_LOCK = lua.Script("beat_lock")
#: How often a lock is renewed, and how often a standby tries to acquire it, within the lock's timeout.
ATTEMPTS = 6
#: Seconds to wait for a reply from Redis.
TIMEOUT = 2
REDIS_ERRORS = (redis.RedisError, OSError)


class Lock:
    """A lock in Redis that expires `timeout` seconds after its holder dies."""

    def __init__(self, client: redis.Redis, key: str, timeout: float) -> None:
        self.client, self.key, self.timeout = client, key, timeout
        self.interval = timeout / ATTEMPTS
        self.token = f"{socket.gethostname()}:{os.getpid()}:{uuid.uuid4().hex}"
        self.expires = 0.0
        self.released = threading.Event()
        # Renewing a lock that was just released would acquire it again.
        self.mutex = threading.Lock()

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """Wait for the lock, and hold it until the block ends. The process exits with status 1 if it loses the lock."""
        self._acquire()
        # Not only between ticks: while the broker is down, every beat that took over would block on the same task, and then send it.
        threading.Thread(target=self._renew_until_released, daemon=True, name="beat-lock").start()
        try:
            yield
        finally:
            with self.mutex, contextlib.suppress(*REDIS_ERRORS):
                self.released.set()
                BEAT_LOCK.run(self.client, [self.key], self.token, 0)

    def renew(self) -> None:
        """Extend the lock. Exit the process with status 1 if another beat holds it, or may soon do so."""
        with self.mutex:
            try:
                if self.released.is_set() or self._claim():
                    return
                reason = "another beat holds it"
            except REDIS_ERRORS as error:
                reason = f"Redis is unavailable: {error}"
                if time.monotonic() < self.expires - 2 * self.interval:
                    logger.warning("Cannot renew the beat lock, because %s", reason)
                    return
            logger.critical("Exiting after the loss of the beat lock: %s", reason)
            # An orderly shutdown would save a stale schedule, and could not interrupt a blocked send from this thread.
            os._exit(1)

    def _claim(self) -> bool:
        started = time.monotonic()
        if not BEAT_LOCK.run(self.client, [self.key], self.token, round(self.timeout * 1000)):
            return False
        self.expires = started + self.timeout
        return True

    def _acquire(self) -> None:
        reported = None
        while True:
            try:
                if self._claim():
                    logger.info("Acquired the beat lock")
                    return
                level, status = logging.INFO, "Standing by; another beat holds the lock"
            except REDIS_ERRORS as error:
                level, status = logging.WARNING, f"Cannot acquire the beat lock, because Redis is unavailable ({type(error).__name__})"
            if status != reported:
                logger.log(level, status)
            sd_notify.notify(f"{'' if reported else 'READY=1'}\nWATCHDOG=1\nSTATUS={status}".lstrip())
            reported = status
            time.sleep(min(self.interval, sd_notify.watchdog_interval() or self.interval))

    def _renew_until_released(self) -> None:
        while not self.released.wait(self.interval):
            self.renew()


class LastRuns:
    """Shares the last run times of a scheduler that keeps them in a local file. Otherwise, a takeover would repeat tasks."""

    def __init__(self, client: redis.Redis, key: str, scheduler: Scheduler) -> None:
        self.client, self.key, self.scheduler = client, key, scheduler
        self.saved = ""

    def load(self) -> None:
        """Continue from the previous beat's times.

        Raises:
            redis.RedisError: if they cannot be read.
        """
        shared = json.loads(self.client.get(self.key) or "{}")
        local = self._times()
        for name, entry in self.scheduler.schedule.items():
            # An entry that never ran here has the time at which this host first saw it.
            if name in shared and (not entry.total_run_count or shared[name] > local[name]):
                entry.last_run_at = datetime.fromtimestamp(shared[name], self.scheduler.app.timezone)

    def save(self) -> None:
        """Store the times if they have changed. If Redis is unavailable, the next call does so."""
        times = json.dumps(self._times())
        if times != self.saved:
            with contextlib.suppress(*REDIS_ERRORS):
                self.client.set(self.key, times)
                self.saved = times

    def _times(self) -> dict[str, float]:
        return {name: maybe_make_aware(entry.last_run_at).timestamp() for name, entry in self.scheduler.schedule.items()}
