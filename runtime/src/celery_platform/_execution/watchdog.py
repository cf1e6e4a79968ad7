"""Tells systemd when a service serves, what it does, that it is alive, and when it stops (sd_notify(3)); in a container, a file.

A worker is alive while the loop of its consumer turns and its pool works, or while it looks for its broker. A pool works
while a child of it is up, and while no task waits for one that is free. With the solo pool, tasks run in the loop: there a
worker is alive while a task runs, too. With the gevent pool, a task can block the loop: there a worker is alive while a task runs that
has not reached its time limit. Beat is alive while its scheduler ticks.
"""

from __future__ import annotations

import faulthandler
import functools
import logging
import threading
import time
from typing import Any

from celery import Celery, bootsteps, signals
from celery.worker import state

from celery_platform._core import monkey, patches
from celery_platform._core.sd_notify import notify, watchdog_interval
from celery_platform._execution import gevent_pool
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.systemd")

#: Seconds beyond the time limit that a worker has to stop, as its unit must allow.
STOP_MARGIN = 30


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

    def problem(self) -> str:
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


class Watchdog(bootsteps.StartStopStep):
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
        trouble = self.watch.problem() if self.watch else ""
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

    patches.SCHEDULER_TICK.set(sender.scheduler, tick_and_sign)
    notify("READY=1")


def install(app: Celery, settings: Settings) -> None:
    """Report the services of an application to systemd."""
    app.steps["consumer"].add(Watchdog)
    signals.worker_ready.connect(_ready, weak=False)
    limits = [settings.time_limit]

    def tell_stop(**_: Any) -> None:
        # The unit's time may be for a shorter limit than the application's own, or than this process began with.
        time = round((max(limits) + STOP_MARGIN) * 1_000_000)
        notify(f"STOPPING=1\nEXTEND_TIMEOUT_USEC={time}\nSTATUS=Finishing the running tasks")

    signals.worker_init.connect(lambda sender, **_: limits.append(sender.time_limit or 0), weak=False)
    signals.worker_shutting_down.connect(tell_stop, weak=False)
    signals.beat_init.connect(_watch_beat, weak=False)
