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
from urllib.parse import urlsplit

from celery import Celery, signals
from celery.utils.imports import load_extension_class_names, symbol_by_name

from celery_platform import broker, versions
from celery_platform.dead_letters import RETRY_POLICY
from celery_platform.settings import Settings

logger = logging.getLogger(__name__)

#: Seconds without a tick after which another beat takes over. Beat ticks at least every `--max-interval` seconds.
LOCK_TIMEOUT = 30
#: Seconds for which commands are tried again when Redis is away.
RETRY_PERIOD = 60
#: Seconds between two events that tell of ticks, at least.
TELL_INTERVAL = 5


def celery_config(settings: Settings) -> dict[str, Any]:
    """Return RedBeat's settings, or none if neither the broker nor the result backend is Redis."""
    store = settings.redis_store
    if store is None:
        return {}
    url, password = store
    options: dict[str, Any] = {
        "retry_period": RETRY_PERIOD,
        "socket_timeout": broker.socket_timeout(settings, url),
        # Not in the URL: workers tell their settings to whoever may ask them (`inspect conf`, Flower), and Celery hides what is
        # called a password, but in none of RedBeat's URLs.
        "password": password.get_secret_value() if password else None,
    }
    tls = broker.redis_tls(settings, url)
    if url.startswith("sentinel"):
        hosts = [urlsplit(one) for one in url.split(";")]
        options |= {
            "sentinels": [(host.hostname, host.port or 26379) for host in hosts],
            "service_name": settings.sentinel_master,
            "sentinel_kwargs": broker.sentinel_options(settings),
            "username": hosts[0].username,
            "db": int(hosts[0].path.strip("/") or 0),
        }
        url = "redis-sentinel://"
    return {
        "redbeat_redis_url": url,
        "redbeat_redis_options": options,
        "redbeat_redis_use_ssl": tls,
        "redbeat_key_prefix": f"{settings.key_prefix}redbeat:",
        # Without one, each of several beats would send all.
        "redbeat_lock_key": f"{settings.key_prefix}redbeat::lock",
        "redbeat_lock_timeout": LOCK_TIMEOUT,
    }


def tell_other_scheduler(app: Celery, in_use: Any) -> None:
    """Log it if beat runs another scheduler than the application sets, whose schedule is not looked at then.

    Args:
        app: The application.
        in_use: What beat runs: a class or, as in `beat_scheduler`, its name.
    """
    own = app.conf.beat_scheduler if versions.is_set(app, "beat_scheduler") else in_use
    if own != in_use and _scheduler(own) is not _scheduler(in_use):
        logger.warning("The --scheduler option overrides the application's beat_scheduler: using %s instead of %s", in_use, own)


def _scheduler(name: Any) -> Any:
    """Return the class that a name stands for; None if it cannot be loaded: that one does not run."""
    with contextlib.suppress(Exception):
        return symbol_by_name(name, aliases=dict(load_extension_class_names("celery.beat_schedulers")))


def install(app: Celery, settings: Settings) -> None:
    """Let the ticks of a beat be seen by who follows events, and its log tell whose scheduler it has."""
    ticked = threading.Event()

    def tell() -> None:
        events = app.events.Dispatcher(hostname=socket.gethostname(), enabled=False, buffer_while_offline=False)
        while ticked.wait():
            ticked.clear()
            try:
                with app.producer_pool.acquire(block=True) as producer:
                    events.publish("beat-tick", {}, producer, retry=True, retry_policy=RETRY_POLICY)
            except Exception as error:
                logger.debug("Cannot publish the beat-tick event: %s", error)
            time.sleep(TELL_INTERVAL)

    def watch(sender: Any, **_: Any) -> None:
        tick = sender.scheduler.tick

        @functools.wraps(tick)
        def tick_and_note(*args: Any, **options: Any) -> Any:
            pause = tick(*args, **options)
            ticked.set()
            return pause

        sender.scheduler.tick = tick_and_note
        # From a thread of its own: beat must not wait for a broker that is away.
        threading.Thread(target=tell, daemon=True, name="ticks").start()

    signals.beat_init.connect(watch, weak=False)
    signals.beat_init.connect(lambda sender, **_: tell_other_scheduler(app, sender.scheduler_cls), weak=False)
