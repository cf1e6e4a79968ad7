"""The cache: a second instance of Debian's unit for Redis, which may evict keys."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from . import cache_databases, redis_acl
from .accounts import Login, of_purpose
from .section import Section, derived

if TYPE_CHECKING:
    from .redis import LocalServer


@dataclass(frozen=True)
class Cache(Section):
    """The cache's hosts, files, databases and users."""

    @derived
    def cached_applications(self) -> list[str]:
        """The applications that receive the cache's URL."""
        site = self.model.site
        return [one.name for one in site.applications if site.application_setting(one.name, "celery_app_cache_url_variables")]

    def cache_database_of(self, application: str) -> int:
        """Return an application's database in the cache."""
        return cache_databases.database_of(application, self.model.site.application_setting(application, "celery_app_cache_database"))

    @derived
    def cache_owners(self) -> dict[str, int]:
        """The database of each application that receives the cache's URL."""
        return {name: self.cache_database_of(name) for name in self.cached_applications}

    @derived
    def cache_conflicts(self) -> list[str]:
        return list(cache_databases.conflicts(self.cache_owners))

    @derived
    def unowned_cache_databases(self) -> list[int]:
        return cache_databases.unowned(self.cache_owners)

    @derived
    def cache_hosts(self) -> list[str]:
        """The hosts that set a size for the cache; otherwise the first Redis host, if an application needs a cache."""
        hosts = self.settings.group("redis")
        return [host for host in hosts if self.settings.of_host(host, "redis_cache_maxmemory")] or hosts[: bool(self.cached_applications)]

    @derived
    def cache_size(self) -> str:
        """The cache's `maxmemory` on this host; '' if it has none."""
        is_needed = self.cached_applications and self.settings.host in self.cache_hosts
        return self.settings.text("redis_cache_maxmemory") or ("256mb" if is_needed else "")

    @derived
    def has_cache(self) -> bool:
        return bool(self.cache_size)

    @derived
    def cache_service(self) -> str:
        return f"{self.model.redis.package}@cache.service"

    @derived
    def cache_config(self) -> str:
        return f"{self.model.redis.etc}/celery-platform-cache.conf"

    @derived
    def cache_acl(self) -> str:
        return f"{self.model.redis.etc}/cache-users.acl"

    @derived
    def cache_files(self) -> list[str]:
        return [self.cache_config, self.cache_acl, f"{self.cache_acl}.celery-platform.json"]

    @derived
    def application_cache_users(self) -> list[Login]:
        """The applications' users in the cache. Workers and producers use their broker logins, so a rotation covers both instances."""
        users = of_purpose(self.model.redis.users, "application", "producer")
        return [user | {"purpose": "cache", "prefix": ""} for user in users if user.get("application") in self.cached_applications]

    @derived
    def cache_users(self) -> list[Login]:
        return of_purpose(self.model.redis.users, "cache", "exporter", "operator") + self.application_cache_users

    @derived
    def cache_databases_by_user(self) -> dict[str, list[int]]:
        """The databases that each user may select. A user of `redis_users` is confined only if an application has a private database."""
        databases = {user["name"]: [self.cache_owners[user["application"]]] for user in self.application_cache_users}
        if len(self.unowned_cache_databases) < len(cache_databases.DATABASES):
            databases |= {user["name"]: self.unowned_cache_databases for user in of_purpose(self.model.redis.users, "cache")}
        return databases

    @derived
    def cache_acl_users(self) -> list[Login]:
        return self.model.redis.with_grants(self.cache_users, self._confinement, in_cache=True)

    def _confinement(self, user: Login) -> list[str]:
        databases = self.cache_databases_by_user.get(user["name"])
        return [redis_acl.confined_to(databases)] if databases else []

    @derived
    def cache_server(self) -> LocalServer:
        return replace(self.model.redis.server, port=self.settings.port("redis_cache_port"), service=self.cache_service)

    @derived
    def inspected_cache(self) -> dict[str, Any]:
        """The option `cache` of the module redis_inspect; empty if this host has no cache."""
        if not self.has_cache:
            return {}
        site = self.model.site
        return {
            "service": self.cache_service,
            "port": self.settings.number("redis_cache_port"),
            "config": self.cache_config,
            "acl": self.cache_acl,
            "owners": self.cache_owners,
            "databases": self.cache_databases_by_user,
            "custom_users": [user["name"] for user in of_purpose(self.model.redis.users, "cache")],
            "excluded_hosts": {one.name: sorted({*one.hosts} & {*site.excluded_hosts}) for one in site.applications},
        }
