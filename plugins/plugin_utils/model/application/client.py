"""The connections from an application to its broker and its result backend."""

from __future__ import annotations

import random
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar
from urllib.parse import quote, urlencode

from ....module_utils.formats.receivers import Receiver
from ...syntax.addresses import endpoint
from ...syntax.containers import shell_exports
from ..accounts import Login, of_purpose, shared_passwords
from ..certificate_needs import address_on_host, presents_certificate
from ..connections import CONNECTION_ORIGINS, Client, Connection, Server, broker_aliases
from ..inputs import UndefinedError, unique
from ..section import derived
from ..site import BROKER_DATABASE, RESULTS_DATABASE


@dataclass(frozen=True)
class Connections(Client):
    """Servers, URLs and credentials."""

    ORIGINS: ClassVar[Mapping[str, Mapping[str, str]]] = {
        "connection": CONNECTION_ORIGINS,
        "secrets": {
            "broker_password": "celery_app_broker_password",
            "broker_previous_password": "site_previous_secrets",
            "sentinel_password": "celery_app_redis_password",
            "result_backend_password": "celery_app_result_backend_password",
            "encryption_keys": "celery_app_encryption_keys",
            "alert_webhook": "celery_app_alert_webhook",
            "alert_email": "celery_app_alert_webhook",
            "alert_proxy": "alertmanager_proxy",
        },
    }

    # The inventory's servers

    @derived
    def user(self) -> str:
        """The application's user in the brokers. `celery_app_user` is its account on the host."""
        return self.model.celery_app.name

    def _local_endpoints(self, broker: str) -> tuple[str, ...]:
        """Return the local endpoint of a broker if this machine runs its only node."""
        if self.settings.group(broker) != [self.model.site.machine]:
            return ()
        return (endpoint(address_on_host(self.settings, broker), self.settings.port(f"{broker}_port")),)

    def _redis(self, database: str) -> Server:
        sentinels, tls = tuple(sorted(self.settings.items("redis_sentinel_endpoints"))), self.settings.flag("redis_tls")
        endpoints = sentinels or self._local_endpoints("redis") or tuple(self.settings.items("redis_endpoints"))
        return Server("sentinel" if sentinels else "rediss" if tls else "redis", endpoints, database, tls)

    @derived
    def redis_broker(self) -> Server:
        return self._redis(BROKER_DATABASE)

    @derived
    def redis_backend(self) -> Server:
        return self._redis(RESULTS_DATABASE)

    @derived
    def rabbitmq_broker(self) -> Server:
        """The RabbitMQ server of the application.

        Each host lists another node first, to spread the clients. The vhost has the application's name.
        """
        endpoints = sorted(self._local_endpoints("rabbitmq") or self.settings.items("rabbitmq_endpoints"))
        random.Random(self.settings.host).shuffle(endpoints)  # noqa: S311
        tls = self.settings.flag("rabbitmq_tls")
        return Server("amqps" if tls else "amqp", tuple(endpoints), self.model.celery_app.name if endpoints else "", tls)

    def _url(self, server: Server) -> str:
        return server.url(self.user) if server.endpoints else ""

    @derived
    def prefers_rabbitmq(self) -> bool:
        return self.settings.text("celery_broker") == "rabbitmq"

    @derived
    def default_broker_url(self) -> str:
        return self._url(self.rabbitmq_broker if self.prefers_rabbitmq else self.redis_broker)

    @derived
    def default_result_backend(self) -> str:
        return self._url(self.redis_backend)

    @derived
    def own_urls(self) -> list[str]:
        """The URLs of the inventory's servers: Redis as broker, RabbitMQ, and Redis as result backend; '' for a missing server."""
        return [self._url(server) for server in self._servers()]

    def _servers(self) -> tuple[Server, ...]:
        return self.redis_broker, self.rabbitmq_broker, self.redis_backend

    def cache_urls(self, user: str, password_variable: str) -> dict[str, str]:
        """Return the variables of `celery_app_cache_url_variables`, with the cache's URL for a user."""
        settings, redis = self.settings, self.model.redis
        if not (names := settings.items("celery_app_cache_url_variables")) or not redis.cache.cache_hosts:
            return {}
        host, scheme, query = redis.cache.cache_hosts[0], "redis", ""
        address = redis.group_addresses[settings.group("redis").index(host)]
        address = address_on_host(settings, "redis") if self._local_endpoints("redis") else address
        if settings.flag("redis_tls"):
            files = {"ssl_ca_certs": "pki_ca_file"}
            if presents_certificate(settings, "redis"):
                files |= {"ssl_certfile": "pki_client_certificate_file", "ssl_keyfile": "pki_client_key_file"}
            scheme, query = "rediss", "?" + urlencode({option: settings.text(variable) for option, variable in files.items()}, safe="/")
        login = f"{user}:{quote(settings.text(password_variable), safe='')}"
        server = endpoint(address, settings.of_host(host, "redis_cache_port") or settings.port("redis_cache_port"))
        return dict.fromkeys(names, f"{scheme}://{login}@{server}/{self.cache_database}{query}")

    @derived
    def cache_database(self) -> int:
        return self.model.redis.cache.cache_database_of(self.model.celery_app.name)

    @derived
    def former_cache_databases(self) -> list[int]:
        """The other databases that this host's workers, beat or producers use now."""
        probe = self.model.probe.optional
        return [number for number in probe.cache_databases + probe.producer_cache_databases if number != self.cache_database]

    @derived
    def cache_variables(self) -> dict[str, str]:
        return self.cache_urls(self.user, "celery_app_redis_password")

    # Connections

    @derived
    def broker(self) -> Connection:
        return Connection.to(self.broker_url, self._servers(), self.user)

    @derived
    def backend(self) -> Connection:
        return Connection.to(self.result_backend or "", self._servers(), self.user)

    @derived
    def connections(self) -> tuple[Connection, Connection]:
        return self.broker, self.backend

    @derived
    def uses_own(self) -> bool:
        """Whether the broker or the result backend is the inventory's."""
        return any(connection.server for connection in self.connections)

    @derived
    def uses_rabbitmq(self) -> bool:
        """Whether the broker is the inventory's RabbitMQ."""
        return self.broker_url == self._url(self.rabbitmq_broker)

    @derived
    def uses_own_sentinel(self) -> bool:
        return any(connection.server and connection.server.scheme == "sentinel" for connection in self.connections)

    @derived
    def confirms(self) -> bool:
        """Whether publishing waits for replicas to confirm the task.

        This applies to any database of the inventory's Redis with Sentinel.
        """
        redis = self.redis_broker
        uses_redis = any(self.broker_url.startswith(f"{redis.scheme}://{self.user}@{first}") for first in redis.endpoints[:1])
        transport = self.settings.value("celery_app_settings", "redis_transport", default=None) or "atomic"
        return self.uses_sentinel and uses_redis and transport == "atomic"

    @derived
    def exclusive_ca(self) -> bool:
        return self.uses_own and self.settings.flag("pki_private_ca")

    @derived
    def other_ca_file(self) -> str:
        """The CA file for managed servers.

        With `exclusive_ca`, the private CA's file is left out, because a host that uses TLS only for managed servers may not have it.
        """
        file = self.settings.text("celery_app_tls_ca_file")
        return "" if self.exclusive_ca and file == self.settings.text("pki_ca_file") else file

    @derived
    def own_servers(self) -> dict[str, Any]:
        """The inventory's own servers.

        The runtime package uses them to choose each URL's CAs and client certificate (settings/own_servers.py).
        """
        settings = self.settings
        shares_ca = not settings.flag("pki_private_ca") and settings.text("celery_app_tls_ca_file") == settings.text("pki_ca_file")
        custom = [connection.url for connection in self.connections if connection.is_managed]
        endpoints = [
            *self.redis_broker.endpoints,
            *self.rabbitmq_broker.endpoints,
            *(settings.items("redis_sentinel_endpoints") or settings.items("redis_endpoints")),
            *settings.items("rabbitmq_endpoints"),
            *broker_aliases(custom, self.model.site.inventory, shares_ca),
        ]
        return {
            "endpoints": sorted(unique(endpoints, ignore_case=True), key=str.lower),
            "ca_file": settings.text("pki_ca_file"),
            "cert_file": settings.text("pki_client_certificate_file"),
            "exclusive": self.exclusive_ca,
            "rabbitmq_name": settings.text("rabbitmq_tls_name") if settings.flag("rabbitmq_endpoints") else "",
        }

    @derived
    def reachable(self) -> list[str]:
        """The addresses that the services may always connect to.

        It includes the other broker, which a move empties, and each possible master.
        """
        servers = [found for name in ("redis", "redis_sentinel", "rabbitmq") for found in self.settings.items(f"{name}_endpoints")]
        resolvers = [name.partition("%")[0] for name in self.settings.fact("dns", "nameservers", default=[])]
        return [self.broker_url, self.result_backend or "", *servers, *resolvers]

    def _rabbitmq_administrator(self) -> Login:
        for user in of_purpose(self.model.rabbitmq.users, "administrator"):
            return user
        raise UndefinedError("'rabbitmq_administrator_password' is undefined")

    @derived
    def other_broker_url(self) -> str:
        """The broker that a broker move drains. Only RabbitMQ's administrator may read the delayed tasks."""
        if self.prefers_rabbitmq or not self.rabbitmq_broker.endpoints:
            return self._url(self.redis_broker) if self.prefers_rabbitmq else ""
        return self.rabbitmq_broker.url(self._rabbitmq_administrator()["name"])

    @derived
    def other_broker_password(self) -> Any:
        return self.settings.value("celery_app_redis_password") if self.prefers_rabbitmq else self._rabbitmq_administrator()["password"]

    # Credentials

    @derived
    def alert_webhook(self) -> str | None:
        return None if self.alert_email else self.settings.text("celery_app_alert_webhook") or None

    @derived
    def alert_email(self) -> str | None:
        """The alert webhook if it is an SMTP URL, for which the runtime has a separate setting; otherwise None."""
        url = self.settings.text("celery_app_alert_webhook")
        return url if Receiver(url).service == "email" else None

    @derived
    def alert_proxy(self) -> str | None:
        return self.model.alertmanager.proxy_for(self.alert_webhook or "") or None

    @derived
    def service_credentials(self) -> dict[str, Any]:
        """The runtime package's credentials and the application's own."""
        files = {file["name"]: file["content"] for file in self.settings.items("celery_app_config_files")}
        return self.credentials | self.settings.mapping("celery_app_credentials") | files

    @derived
    def container_credentials(self) -> dict[str, Any]:
        """The credentials of a container. They include a file with the secret environment, which its first command reads."""
        environment = self.settings.mapping("site_app_secret_environment")
        return self.service_credentials | ({"environment": shell_exports(environment)} if environment else {})

    @derived
    def revision_credentials(self) -> dict[str, Any]:
        return self.container_credentials if self.model.celery_app.in_container else self.service_credentials

    @derived
    def credential_variables(self) -> list[str]:
        """The environment variables with the paths of the application's own credentials."""
        return [f"{re.sub('[^A-Z0-9]', '_', str(name).upper())}_FILE" for name in self.settings.mapping("celery_app_credentials")]

    @derived
    def credential_files(self) -> dict[str, str]:
        """The values of `credential_variables` in a container."""
        names = self.settings.mapping("celery_app_credentials")
        files = {variable: f"/run/secrets/{name}" for variable, name in zip(self.credential_variables, names, strict=True)}
        return files | self.settings.mapping("site_app_container_config_variables")

    @derived
    def shared_passwords(self) -> list[str]:
        users = {"redis": self.model.redis.own_users, "rabbitmq": self.model.rabbitmq.own_users}
        return shared_passwords(users, self.model.celery_app.name)
