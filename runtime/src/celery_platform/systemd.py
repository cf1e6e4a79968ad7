"""Tells systemd when a service serves, what it does, that it is alive, and when it stops (sd_notify(3)); in a container, a file.

A worker is alive while the loop of its consumer turns and its pool works, or while it looks for its broker. A pool works
while a child of it is up, and while no task waits for one that is free. With the solo pool, tasks run in the loop: there a
worker is alive while a task runs, too. With the gevent pool, a task can block the loop: there a worker is alive while a task runs that
has not reached its time limit. Beat is alive while its scheduler ticks.
"""

from __future__ import annotations

import _socket
import faulthandler
import functools
import logging
import os
import socket
import struct
import sys
import threading
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from celery import Celery, bootsteps, signals
from celery.worker import state

from celery_platform import gevent_pool, monkey
from celery_platform.settings import Settings

logger = logging.getLogger(__name__)

#: Signs of life in each period of the watchdog, so that one late one does not count (sd_watchdog_enabled(3) advises 2).
SIGNS_PER_PERIOD = 3
#: Seconds to wait while nobody reads what is told: conmon, which passes it on from a container, never does again after systemd was too
#: busy once (conn_sock.c, 2.1.12). The watchdog then restarts the service, which works meanwhile. That it is ready is told only once.
PATIENCE, READY_PATIENCE = 1, 30
#: Seconds beyond the time limit that a worker has to stop, as its unit must allow.
STOP_MARGIN = 30


def notify(message: str) -> None:
    """Send a message ("READY=1") to systemd. Where none listens, HEALTH_FILE names the file that has the last sign of life, if any.

    An error is only logged: a worker would take it for one of its connection to the broker.
    """
    try:
        _send(message)
    except OSError as error:
        _tell_once(str(error))


def _send(message: str) -> None:
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        if (file := os.environ.get("HEALTH_FILE")) and ("WATCHDOG=1" in message or "READY=1" in message):
            Path(file).write_text(f"{message}\n")
        return
    # A leading @ is systemd's way to write a socket in the abstract namespace.
    # gevent's socket would ignore the timeout below, and cannot wait in a signal handler.
    with closing(_socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)) as channel:
        # Where nobody reads, the kernel waits. Python, with the timeout that beat gives all sockets, would try again without a pause.
        channel.settimeout(None)
        patience = READY_PATIENCE if "READY=1" in message else PATIENCE
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", patience, 0))
        channel.sendto(message.encode(), address.replace("@", "\0", 1) if address.startswith("@") else address)


@functools.cache
def _tell_once(error: str) -> None:
    logger.error("Cannot send notifications to systemd: %s", error)


def watchdog_interval() -> float | None:
    """Return the seconds between two signs of life, or None if systemd expects none of this process."""
    period = int(os.environ.get("WATCHDOG_USEC", 0))
    if not period or os.environ.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
        return None
    return period / 1_000_000 / SIGNS_PER_PERIOD


def stderr_is_journal() -> bool:
    """Tell whether systemd connected this process's standard error to the journal (systemd.exec(5), JOURNAL_STREAM)."""
    try:
        status = os.fstat(sys.__stderr__.fileno() if sys.__stderr__ else -1)
    except OSError:
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


class PoolWatch:
    """Looks whether a worker's pool works."""

    def __init__(self, pool: Any, patience: float) -> None:
        """Begin with a pool that works.

        Args:
            pool: The worker's, as its consumer knows it.
            patience: Seconds for which it may have no child, or leave one without work that waits.
        """
        self.pool = pool
        self.patience = patience
        self.started = 0
        self.had_child = self.moved = time.monotonic()

    def slots(self) -> int:
        """Return how many tasks could run at once now: the children that are up, or the threads."""
        pool = getattr(self.pool, "_pool", None)
        children = getattr(pool, "_pool", None)
        if not isinstance(children, list):
            return int(self.pool.limit or 1)
        # Those that have not yet said that they are up (celery/concurrency/asynpool.py); the first ones never are among them.
        starting = getattr(pool, "_waiting_to_start", ())
        return sum(child not in starting and child._is_alive() for child in children)

    def trouble(self) -> str:
        """Return why the pool does not work, or nothing if it does. To be called again and again."""
        now, slots = time.monotonic(), self.slots()
        running, started = len(state.active_requests), sum(state.total_count.values())
        waiting = len(state.reserved_requests) - running
        if slots or state.should_stop is not None or state.should_terminate is not None:
            self.had_child = now
        if started != self.started or waiting <= 0 or running >= slots:
            self.moved, self.started = now, started
        if now - self.had_child > self.patience:
            return f"no pool process has been available for {now - self.had_child:.0f} s"
        if now - self.moved > self.patience:
            return f"{waiting} tasks have waited {now - self.moved:.0f} s although {slots - running} of {slots} pool slots are free"
        return ""


class SignsOfLife(bootsteps.StartStopStep):  # type: ignore[misc]
    """Part of a worker's consumer: started when it has a broker, stopped when it loses it."""

    requires = ("celery.worker.consumer.tasks:Tasks",)

    def __init__(self, consumer: Any, **_: Any) -> None:
        """Begin as a worker that looks for its broker."""
        super().__init__(consumer)
        self.queues = ", ".join(sorted(consumer.app.amqp.queues.consume_from))
        self.solo = consumer.pool is not None and "solo" in type(consumer.pool).__module__
        self.watch: PoolWatch | None = None
        self.stuck = False
        self.consuming = False
        self.timer: Any = None
        self.interval = watchdog_interval()
        if self.interval:
            # What a stuck worker was doing when systemd ends it (SIGABRT) then stands in the journal.
            faulthandler.enable()
            monkey.repeat_in_native_thread(self.interval, self._stand_in_for_the_loop)

    def start(self, consumer: Any) -> None:
        """Give a sign of life from the consumer's loop, again and again."""
        self.consuming = True
        if consumer.pool is not None and not self.solo:
            self.watch = PoolWatch(consumer.pool, consumer.app.conf.worker_proc_alive_timeout)
        self.timer = consumer.timer.call_repeatedly(self.interval or 10.0, self._sign)
        self._sign()

    def stop(self, consumer: Any) -> None:
        """Note that the broker is gone."""
        self.consuming = False
        if self.timer:
            self.timer.cancel()
        # None, or the exit code that a shutdown was asked for with.
        if state.should_stop is None and state.should_terminate is None:
            notify("STATUS=Reconnecting to the broker")

    def _sign(self) -> None:
        trouble = self.watch.trouble() if self.watch else ""
        if trouble:
            if not self.stuck:
                logger.error("This worker is stuck: %s", trouble)
            notify(f"STATUS=Stuck: {trouble}")
        self.stuck = bool(trouble)
        if self.stuck:
            return
        done = sum(state.total_count.values()) - len(state.active_requests)
        notify(f"WATCHDOG=1\nSTATUS=Consuming {self.queues}; {len(state.active_requests)} tasks running, {done} done")

    def _stand_in_for_the_loop(self) -> None:
        if not self.consuming or (self.solo and state.active_requests) or (gevent_pool.has_task_in_time() and not self.stuck):
            notify("WATCHDOG=1")


def _ready(**_: Any) -> None:
    notify("READY=1")


def _watch_beat(sender: Any, **_: Any) -> None:
    """Let each tick of beat's scheduler be a sign of life, and waiting for another beat's lock (RedBeat), too."""
    tick, ticking, interval = sender.scheduler.tick, threading.Event(), watchdog_interval()

    def stand_by() -> None:
        while not ticking.is_set():
            notify("WATCHDOG=1\nSTATUS=Standing by; another beat holds the lock")
            ticking.wait(interval or 10)

    if getattr(sender.scheduler, "lock_key", None):
        threading.Thread(target=stand_by, daemon=True, name="signs-of-life").start()

    @functools.wraps(tick)
    def tick_and_sign(*args: Any, **kwargs: Any) -> Any:
        ticking.set()
        pause = tick(*args, **kwargs)
        notify(f"WATCHDOG=1\nSTATUS=Next task in {pause or 0:.0f} s at the latest")
        return pause

    sender.scheduler.tick = tick_and_sign
    notify("READY=1")


def install(app: Celery, settings: Settings) -> None:
    """Report the services of an application to systemd."""
    app.steps["consumer"].add(SignsOfLife)
    signals.worker_ready.connect(_ready, weak=False)
    limits = [settings.time_limit]

    def tell_stop(**_: Any) -> None:
        # The unit's time may be for a shorter limit than the application's own, or than this process began with.
        time = round((max(limits) + STOP_MARGIN) * 1_000_000)
        notify(f"STOPPING=1\nEXTEND_TIMEOUT_USEC={time}\nSTATUS=Finishing the running tasks")

    signals.worker_init.connect(lambda sender, **_: limits.append(sender.time_limit or 0), weak=False)
    signals.worker_shutting_down.connect(tell_stop, weak=False)
    signals.beat_init.connect(_watch_beat, weak=False)
