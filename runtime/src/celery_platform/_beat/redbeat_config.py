"""DOCSTRING."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

from celery_platform._brokers.options import redis_tls, sentinel_options, socket_timeout
from celery_platform.settings import Settings

#: Seconds without a tick after which another beat takes over. Beat ticks at least every `--max-interval` seconds.
LOCK_TIMEOUT = 30
#: Seconds for which commands are tried again when Redis is away.
RETRY_PERIOD = 60


def celery_config(settings: Settings) -> dict[str, Any]:
    """Return RedBeat's settings, or none if neither the broker nor the result backend is Redis."""
    store = settings.redis_store
    if store is None:
        return {}
    url, password = store
    options: dict[str, Any] = {
        "retry_period": RETRY_PERIOD,
        "socket_timeout": socket_timeout(settings, url),
        # Not in the URL: workers tell their settings to whoever may ask them (`inspect conf`, Flower), and Celery hides what is
        # called a password, but in none of RedBeat's URLs.
        "password": password.get_secret_value() if password else None,
    }
    tls = redis_tls(settings, url)
    if url.startswith("sentinel"):
        hosts = [urlsplit(one) for one in url.split(";")]
        options |= {
            "sentinels": [(host.hostname, host.port or 26379) for host in hosts],
            "service_name": settings.sentinel_master,
            "sentinel_kwargs": sentinel_options(settings),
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
