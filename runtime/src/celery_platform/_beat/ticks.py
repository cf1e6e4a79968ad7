"""Settings of RedBeat, the default scheduler of several beats. beat_service.py runs other schedulers under the same lock.

RedBeat keeps the schedule, and when each entry last ran, in Redis, beside a lock that the active beat extends with each
tick. When it is gone, the lock runs out and another one takes over. A beat that finds its lock lost ends, and stands by
once systemd has started it again. The arguments of entries are in Redis in plain text, also with encryption on.

A beat that ticks tells so by the event `beat-tick`: the active one of several, or the only one.
"""

from __future__ import annotations

import contextlib
import functools
import logging
import socket
import threading
import time
from typing import Any

from celery import Celery, signals
from celery.utils.imports import load_extension_class_names, symbol_by_name

from celery_platform._compat.conf import is_set
from celery_platform._core import patches
from celery_platform._core.constants import RETRY_ONCE
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.beat")

#: Seconds between two events that tell of ticks, at least.
EVENT_INTERVAL = 5


def warn_if_scheduler_overridden(app: Celery, in_use: Any) -> None:
    """Log it if beat runs another scheduler than the application sets, whose schedule is not looked at then.

    Args:
        app: The application.
        in_use: What beat runs: a class or, as in `beat_scheduler`, its name.
    """
    own = app.conf.beat_scheduler if is_set(app, "beat_scheduler") else in_use
    if own != in_use and _scheduler(own) is not _scheduler(in_use):
        logger.warning("The --scheduler option overrides the application's beat_scheduler: using %s instead of %s", in_use, own)


def _scheduler(name: Any) -> Any:
    """Return the class that a name stands for; None if it cannot be loaded: that one does not run."""
    with contextlib.suppress(Exception):
        return symbol_by_name(name, aliases=dict(load_extension_class_names("celery.beat_schedulers")))


def install(app: Celery, settings: Settings) -> None:
    """Let the ticks of a beat be seen by who follows events, and its log tell whose scheduler it has."""
    patches.SCHEDULER_TICK.require()
    ticked = threading.Event()

    def tell() -> None:
        events = app.events.Dispatcher(hostname=socket.gethostname(), enabled=False, buffer_while_offline=False)
        while ticked.wait():
            ticked.clear()
            try:
                with app.producer_pool.acquire(block=True) as producer:
                    events.publish("beat-tick", {}, producer, retry=True, retry_policy=RETRY_ONCE)
            except Exception as error:
                logger.debug("Cannot publish the beat-tick event: %s", error)
            time.sleep(EVENT_INTERVAL)

    def watch(sender: Any, **_: Any) -> None:
        tick = sender.scheduler.tick

        @functools.wraps(tick)
        def tick_and_note(*args: Any, **options: Any) -> Any:
            pause = tick(*args, **options)
            ticked.set()
            return pause

        patches.SCHEDULER_TICK.set(sender.scheduler, tick_and_note)
        # From a thread of its own: beat must not wait for a broker that is away.
        threading.Thread(target=tell, daemon=True, name="ticks").start()

    signals.beat_init.connect(watch, weak=False)
    signals.beat_init.connect(lambda sender, **_: warn_if_scheduler_overridden(app, sender.scheduler_cls), weak=False)
