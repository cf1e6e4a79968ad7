"""How Celery reaches its broker and its result backend: URLs with their passwords, TLS, Sentinel, timeouts."""

from __future__ import annotations

import os
import ssl
import time
from collections.abc import Callable
from typing import Any, ClassVar
from urllib.parse import quote, unquote, urlsplit, urlunsplit

import redis
from celery import Celery
from kombu import connection
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

from celery_platform import queues
from celery_platform.settings import SecretStr, Settings

#: Seconds. kombu's defaults wait for ever on a half-open connection. A frozen Redis is given up after SOCKET_TIMEOUT by who
#: sends a task, and after twice the interval of health checks by who waits for one; sooner with Sentinel, which has named
#: another master by then: so long after the time that replicas have for a publish.
SOCKET_TIMEOUT = 10
SENTINEL_SOCKET_TIMEOUT = 2
CONNECT_TIMEOUT = 5
#: For each Sentinel that is asked: one whose host is gone is the first of them for some.
SENTINEL_TIMEOUT = 2
HEALTH_CHECK_INTERVAL = 5
SENTINEL_HEALTH_CHECK_INTERVAL = 2
#: The same for RabbitMQ, whose heartbeats find a dead connection sooner.
RABBITMQ_TIMEOUT = 30
#: Seconds that Celery gives a node to answer a new connection (broker_connection_timeout).
CONNECT_TIMEOUT = 4
#: Seconds until a publisher takes a message for lost that RabbitMQ does not confirm: longer than the election of a leader.
CONFIRM_TIMEOUT = 30
#: Seconds between two looks for a lost broker: at first, by how much more each time, and at most. Celery leaves kombu's
#: 2, 4, 6 … 30, by which a worker finds the new master of a failover seconds after the producers did.
LOOK_INTERVAL = {"interval_start": 0.5, "interval_step": 0.1, "interval_max": 5}
#: Seconds for which a node of RabbitMQ that did not answer is asked after the others.
SILENCE = 60
RESULT_RETRY_POLICY = {"timeout": 5.0}

#: Variables of the environment by which Celery overrides its configuration (celery/app/utils.py, Settings, 5.7.0).
URLS_OF_CELERY = ("CELERY_BROKER_URL", "CELERY_BROKER_READ_URL", "CELERY_BROKER_WRITE_URL", "CELERY_RESULT_BACKEND")


class Connection(connection.Connection):
    """A connection that finds its broker soon after it is there again, and waits once for a node that does not answer.

    kombu begins each new connection with the first node, and waits CONNECT_TIMEOUT for it if its host is switched off.
    """

    #: When nodes did not answer this process, by host and port.
    silent: ClassVar[dict[tuple[Any, Any], float]] = {}

    def _establish_connection(self) -> Any:
        for _ in self.alt[1:]:
            if time.monotonic() - self.silent.get((self.hostname, self.port), -SILENCE) >= SILENCE:
                break
            self.maybe_switch_next()  # type: ignore[no-untyped-call]
        try:
            return super()._establish_connection()  # type: ignore[no-untyped-call]
        except TimeoutError:
            self.silent[self.hostname, self.port] = time.monotonic()
            raise

    def ensure_connection(self, *args: Any, **options: Any) -> Any:
        """Connect as kombu does, but look more often unless told how often."""
        return super().ensure_connection(*args, **(LOOK_INTERVAL if len(args) < 3 else {}) | options)  # type: ignore[no-untyped-call]


def install(app: Celery, _: Settings) -> None:
    """Let an application use such connections."""
    app.amqp.Connection = Connection


def override_environment() -> None:
    """Let the deployment's broker and result backend win over the environment, as they do over the application's configuration."""
    for name in URLS_OF_CELERY:
        os.environ.pop(name, None)


def with_password(url: str, password: SecretStr | None) -> str:
    """Return the URL, or each of several with `;` between them, with this password for its user."""
    if password is None:
        return url
    return ";".join(_with_password(one, password.get_secret_value()) for one in url.split(";"))


def _with_password(url: str, password: str) -> str:
    parts = urlsplit(url)
    if not parts.netloc:
        return url
    login, _, host = parts.netloc.rpartition("@")
    user = login.partition(":")[0]
    return urlunsplit(parts._replace(netloc=f"{user}:{quote(password, safe='')}@{host}"))


def publish_policy(seconds: float) -> dict[str, Any]:
    """Return the default `task_publish_retry_policy`, which retries for about this long."""
    return {"max_retries": seconds, "interval_start": 0.1, "interval_step": 0.2, "interval_max": 1.0}


def celery_config(settings: Settings) -> dict[str, Any]:
    """Return Celery's own settings for the broker and the result backend."""
    config: dict[str, Any] = {
        "broker_url": with_password(settings.broker_url, settings.broker_password),
        "broker_pool_limit": settings.pool_limit,
        "broker_connection_retry_on_startup": True,
        # None is "for ever": a worker waits for its broker, it does not give up after 100 tries.
        "broker_connection_max_retries": None,
        "task_publish_retry_policy": publish_policy(settings.publish_timeout),
    }
    if settings.uses_redis_broker:
        # kombu's own transport looks for unacknowledged messages every 100 s, and a killed worker's lock holds it off for
        # 300 s: a lost worker's tasks would wait that long beyond the visibility timeout.
        sweep = {"unacked_restore_interval": 2, "unacked_restore_throttle": 1, "unacked_mutex_expire": 15}
        ours = {name: getattr(settings, name) for name in ("confirm_replicas", "confirm_timeout", "lease")}
        config["broker_transport_options"] = _redis_options(settings, settings.broker_url) | sweep | ours | {"schedules": True}
        if tls := redis_tls(settings, settings.broker_url):
            config["broker_use_ssl"] = tls
    if settings.uses_rabbitmq:
        config["broker_heartbeat"] = 20
        config["broker_transport_options"] = {
            "confirm_publish": True,
            "confirm_timeout": CONFIRM_TIMEOUT,  # rabbitmq_transport.py
            # For all nodes together: kombu has that of one, and so no time left for the next where a host is switched off.
            "connect_retries_timeout": CONNECT_TIMEOUT * len(settings.broker_url.split(";")),
            "declare": settings.declare_queues,  # rabbitmq_transport.py
            "entrances": queues.entrances(settings),  # rabbitmq_transport.py
            "previous_password": previous.get_secret_value()
            if (previous := settings.broker_previous_password)
            else None,  # rabbitmq_transport.py
            "read_timeout": RABBITMQ_TIMEOUT,
            "write_timeout": RABBITMQ_TIMEOUT,
        }
        if settings.broker_url.startswith("amqps"):
            config["broker_use_ssl"] = _rabbitmq_tls(settings)
    config |= _result_config(settings)
    return config


def redis_client(settings: Settings, url: str, password: SecretStr | None, timeout: float) -> redis.Redis:
    """Return a client for the Redis behind a URL of the settings; it connects with its first command.

    It waits so many seconds for a connection or an answer, and does not try again.
    """
    hosts = [urlsplit(one) for one in with_password(url, password).split(";")]
    times = {"socket_timeout": timeout, "socket_connect_timeout": timeout, "retry": Retry(NoBackoff(), 0)}
    options: dict[str, Any] = times | {
        "username": hosts[0].username or None,
        "password": unquote(hosts[0].password) if hosts[0].password else None,
        "db": int(hosts[0].path.strip("/") or 0),
    }
    if tls := redis_tls(settings, url):
        options |= {"ssl": True} | tls
    if not url.startswith("sentinel"):
        return redis.Redis(host=hosts[0].hostname or "127.0.0.1", port=hosts[0].port or 6379, **options)
    sentinels = [(host.hostname or "127.0.0.1", host.port or 26379) for host in hosts]
    sentinel: Any = Sentinel(sentinels, sentinel_kwargs=sentinel_options(settings) | times)  # type: ignore[no-untyped-call]
    master: redis.Redis = sentinel.master_for(settings.sentinel_master, **options)
    return master


def redis_clusters(settings: Settings, on_error: Callable[[str, Exception], None] | None = None) -> list[str]:
    """Return which of broker and result backend is a Redis Cluster, whose keys Celery cannot use together.

    A server that is unreachable or refuses INFO, as some providers do, is left out. `on_error` receives its name and the error.
    """
    found = []
    places = {"broker": (settings.broker_url, settings.broker_password)}
    places["result backend"] = (settings.result_backend or "", settings.result_backend_password)
    for name, (url, password) in places.items():
        if url.startswith(("redis://", "rediss://")):
            try:
                with redis_client(settings, url, password, CONNECT_TIMEOUT) as client:
                    found += [name] if client.info("cluster").get("cluster_enabled") else []
            except (redis.RedisError, OSError) as error:
                if on_error:
                    on_error(name, error)
    return found


def _result_config(settings: Settings) -> dict[str, Any]:
    url = settings.result_backend
    if url is None:
        return {"result_backend": None, "task_ignore_result": True}
    config: dict[str, Any] = {"result_backend": with_password(url, settings.result_backend_password)}
    if url.startswith(("redis", "sentinel")):
        config["result_backend_transport_options"] = _redis_options(settings, url) | {"retry_policy": RESULT_RETRY_POLICY}
        config["redis_socket_timeout"] = socket_timeout(settings, url)
        config["redis_socket_connect_timeout"] = CONNECT_TIMEOUT
        config["redis_socket_keepalive"] = True
        config["redis_backend_health_check_interval"] = _health_check_interval(url)
        if tls := redis_tls(settings, url):
            config["redis_backend_use_ssl"] = tls
    return config


def socket_timeout(settings: Settings, url: str) -> int:
    """Return how many seconds a command may take with the Redis behind a URL of the settings."""
    return settings.confirm_timeout + SENTINEL_SOCKET_TIMEOUT if url.startswith("sentinel") else SOCKET_TIMEOUT


def _health_check_interval(url: str) -> int:
    return SENTINEL_HEALTH_CHECK_INTERVAL if url.startswith("sentinel") else HEALTH_CHECK_INTERVAL


def _redis_options(settings: Settings, url: str) -> dict[str, Any]:
    options: dict[str, Any] = {
        "global_keyprefix": settings.key_prefix,
        "visibility_timeout": settings.visibility_timeout,
        "socket_timeout": socket_timeout(settings, url),
        "socket_connect_timeout": CONNECT_TIMEOUT,
        "socket_keepalive": True,
        "health_check_interval": _health_check_interval(url),
    }
    if url.startswith("sentinel"):
        options |= {"master_name": settings.sentinel_master, "sentinel_kwargs": sentinel_options(settings)}
    return options


def sentinel_options(settings: Settings) -> dict[str, Any]:
    """Return how redis-py connects to Sentinel itself: user, password, TLS, timeouts."""
    # With options of its own, redis-py derives no timeout for these connections. It would try each Sentinel eleven times, a minute
    # and more for one that is cut off, before it asks the next one.
    options: dict[str, Any] = {"socket_timeout": SENTINEL_TIMEOUT, "socket_connect_timeout": SENTINEL_TIMEOUT, "retry": None}
    if settings.sentinel_password:
        options["password"] = settings.sentinel_password.get_secret_value()
        if settings.sentinel_user:
            options["username"] = settings.sentinel_user
    if tls := redis_tls(settings, "sentinel"):
        options |= {"ssl": True} | tls
    return options


def redis_tls(settings: Settings, url: str) -> dict[str, Any] | None:
    """Return redis-py's options for TLS with the Redis behind a URL of the settings, or None for plain text."""
    if not url.startswith("rediss") and not (url.startswith("sentinel") and settings.tls_ca_file):
        return None
    return {
        "ssl_cert_reqs": ssl.CERT_REQUIRED,
        "ssl_check_hostname": True,
        # None: those of the system.
        "ssl_ca_certs": str(settings.tls_ca_file) if settings.tls_ca_file else None,
        "ssl_certfile": str(settings.tls_cert_file) if settings.tls_cert_file else None,
        "ssl_keyfile": str(settings.tls_key_file) if settings.tls_key_file else None,
    }


def _rabbitmq_tls(settings: Settings) -> dict[str, Any]:
    return {
        "cert_reqs": ssl.CERT_REQUIRED,
        "ca_certs": str(settings.tls_ca_file) if settings.tls_ca_file else None,
        "certfile": str(settings.tls_cert_file) if settings.tls_cert_file else None,
        "keyfile": str(settings.tls_key_file) if settings.tls_key_file else None,
        # None is each host's own name (rabbitmq_transport.py); without an entry, py-amqp verifies no name.
        "server_hostname": settings.tls_server_name,
    }
