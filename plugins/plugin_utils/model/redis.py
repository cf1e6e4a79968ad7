"""Redis. Debian names the packages, units, user and directories of Valkey in the same way."""

from __future__ import annotations

import os.path
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from ...module_utils.host.deployment_record import MARKER
from ..syntax.addresses import endpoint, endpoints, local_address
from ..variables.foreign_variables import reserved_redis_settings
from . import redis_acl
from .accounts import Account, Login, Secret, merged, of_purpose
from .inputs import Port, unique
from .network import Flow
from .redis_cache import Cache
from .section import Section, component, derived

#: Copies of the roles' defaults, which `hostvars` lacks for other hosts.
DEFAULT_PORT, DEFAULT_SENTINEL_PORT = 6379, 26379
CONTAINERS = ("container", "docker", "podman", "lxc", "systemd-nspawn")


@dataclass(frozen=True)
class LocalServer:
    """The option `server` of the Redis modules: how they reach a server on their own host."""

    address: str
    port: Port
    service: str
    user: str
    passwords: list[str]
    tls: dict[str, str]


@dataclass(frozen=True)
class Redis(Section):
    """The role redis."""

    cache = component(Cache)

    # Names and paths

    @derived
    def implementation(self) -> str:
        return self.settings.text("redis_implementation")

    @derived
    def other(self) -> str:
        """The implementation (Redis or Valkey) that is not chosen. The chosen implementation may be unable to read its data."""
        return "redis" if self.implementation == "valkey" else "valkey"

    @derived
    def package(self) -> str:
        """The shared name of the package, the program and the unit."""
        return f"{self.implementation}-server"

    @derived
    def service(self) -> str:
        return f"{self.package}.service"

    @derived
    def drop_in_file(self) -> str:
        return f"/etc/systemd/system/{self.service}.d/celery-platform.conf"

    @derived
    def etc(self) -> str:
        return f"/etc/{self.implementation}"

    @derived
    def data(self) -> str:
        return f"/var/lib/{self.implementation}"

    @derived
    def config(self) -> str:
        return f"{self.etc}/celery-platform.conf"

    @derived
    def secrets(self) -> str:
        return f"{self.etc}/celery-platform-secrets.conf"

    @derived
    def base(self) -> str:
        """The path of the host's own configuration file."""
        return f"{self.etc}/{self.implementation}.conf"

    @derived
    def base_copy(self) -> str:
        return f"{self.etc}/celery-platform-base.conf"

    @derived
    def acl_choices(self) -> list[str]:
        """The possible paths of the ACL file. The second is used if an unmanaged file occupies the first."""
        return [f"{self.etc}/users.acl", f"{self.etc}/celery-platform-users.acl"]

    @derived
    def state(self) -> str:
        """The file in which Redis records its master."""
        return f"{self.data}/state.conf"

    @derived
    def state_of_other(self) -> str:
        return f"/var/lib/{self.other}/state.conf"

    @derived
    def reserved_settings(self) -> dict[str, str]:
        """The entries of `redis_settings` that the role manages, each with advice."""
        return reserved_redis_settings(map(str, self.settings.mapping("redis_settings")))

    # The preflight's findings

    @derived
    def was_installed(self) -> bool:
        """Whether the host had the package before this run."""
        return self.package not in self.model.probe.missing_packages

    @derived
    def setup(self) -> dict[str, Any]:
        """The result of the module redis_inspect."""
        return self.model.probe.optional.redis_setup

    @derived
    def acl(self) -> str:
        return str(self.setup.get("acl", self.acl_choices[0]))

    @derived
    def included_base(self) -> str:
        """The base configuration to include.

        Redis refuses `user` directives beside an ACL file, so it then reads a copy of `base` without them.
        """
        return self.base_copy if self.setup.get("has_user_directives") else self.base

    @derived
    def directory(self) -> str:
        return self.setup.get("directory") or self.data

    @derived
    def other_overcommit(self) -> list[str]:
        return [file for file, value in self.setup.get("overcommit", {}).items() if value != "1"]

    @derived
    def in_container(self) -> bool:
        is_guest = self.settings.fact("virtualization_role") == "guest"
        return is_guest and self.settings.fact("virtualization_type") in CONTAINERS

    @derived
    def fault(self) -> str:
        """Any fault that Redis had before this run."""
        return self.settings.text("__redis_prepared", "fault", default="") or self.settings.text("__redis_prepared", "degraded", default="")

    # Nodes

    @derived
    def for_others(self) -> bool:
        """Whether another machine uses this broker."""
        return len(self.model.site.inventory.machines(["redis", *self.settings.items("redis_client_groups")])) > 1

    @derived
    def replicated(self) -> bool:
        return len(self.settings.group("redis")) > 1

    @derived
    def group_addresses(self) -> list[str]:
        return self.model.site.inventory.addresses("redis", "redis_address")

    @derived
    def endpoints(self) -> list[str]:
        return endpoints(self.group_addresses, self.model.site.inventory.ports("redis", "redis_port", DEFAULT_PORT))

    @derived
    def implementations(self) -> list[str]:
        hosts = self.model.site.inventory.members(("redis", "redis_sentinel"))
        return unique(self.settings.value("redis_implementation", host=host, default=None) or "redis" for host in hosts)

    @derived
    def binds(self) -> list[str]:
        return self.model.dns.listen_addresses(self.settings.items("redis_bind"))

    @derived
    def first(self) -> str:
        """The master of a new deployment: the node that already has data, if any.

        Empty if several nodes have data, or if a node is not part of the run. The caller must then ask the nodes for their master.
        """
        settings, hosts = self.settings, self.settings.group("redis")
        nodes = settings.items("redis_endpoints")
        paths = [self.model.probe.optional.of(host).paths for host in hosts]
        installed = [node for node, found in zip(nodes, paths, strict=False) if self.state in found]
        return str((installed or nodes)[0]) if len(installed) < 2 and set(hosts) <= set(settings.play_hosts) else ""

    @derived
    def replication(self) -> dict[str, Any]:
        return {
            "state": self.state,
            "itself": endpoint(self.settings.text("redis_address"), self.settings.port("redis_port")),
            "nodes": self.settings.items("redis_endpoints"),
            "sentinels": self.settings.items("redis_sentinel_endpoints"),
            "master_name": self.settings.text("redis_sentinel_master"),
        }

    @derived
    def flows(self) -> list[Flow]:
        settings = self.settings
        flows = [Flow("redis", settings.port("redis_port"), ["redis", *settings.items("redis_client_groups")], ["redis"])]
        if self.cache.has_cache:
            flows.append(Flow("cache", settings.port("redis_cache_port"), ["celery_worker", "celery_beat", "celery_producer"], ["redis"]))
        return flows

    # Durability

    @derived
    def has_own_celery_clients(self) -> bool:
        """Whether `redis_users` has logins for the team's own Celery applications, whose senders do not wait for a replica."""
        added = [user for user in self.users if user["name"] not in self.service_users]
        return any(user.get("purpose", "application") in ("application", "producer") for user in added)

    @derived
    def holds_tasks(self) -> bool:
        return self.is_broker or self.has_own_celery_clients

    @derived
    def default_min_replicas(self) -> int:
        if not self.replicated:
            return 0
        replicas = len(self.settings.group("redis")) - 1
        if self.holds_tasks:
            return max(1, replicas // 2)
        return replicas // 2

    @derived
    def default_appendfsync(self) -> str:
        return "everysec" if self._replica_confirms_each_task() else "always"

    def _replica_confirms_each_task(self) -> bool:
        if not self.replicated or self.has_own_celery_clients or self.settings.number("redis_min_replicas_to_write") < 1:
            return False
        applications = self.model.site.hosts_by_application
        return bool(applications) and all(self._waits_for_replicas(name) for name in applications)

    def _waits_for_replicas(self, application: str) -> bool:
        for variable in ("celery_app_settings", "celery_producer_settings"):
            host = self.model.site.host_that_sets(application, variable)
            if not host:
                continue
            if self.settings.value(variable, "redis_transport", host=host, default=None) == "kombu":
                return False
            if self.settings.value(variable, "confirm_replicas", host=host, default=None) in (0, "0"):
                return False
        return True

    # Users

    @derived
    def accounts(self) -> list[Account]:
        return [
            *self.model.site.application_accounts("redis"),
            Account(self.settings.text("celery_monitor_user"), "monitoring", Secret("celery_monitor_redis_password")),
            Account("replication", "replication", Secret("redis_replication_password")),
            Account("sentinel", "sentinel", Secret("redis_sentinel_password")),
            Account("exporter", "exporter", Secret("redis_exporter_password")),
            Account("operator", "operator", Secret("redis_operator_password")),
        ]

    @derived
    def own_users(self) -> list[Login]:
        return [account.login(self.settings) for account in self.accounts]

    @derived
    def users(self) -> list[Login]:
        return merged(self.own_users, self.settings.items("redis_users"))

    @derived
    def service_users(self) -> list[str]:
        """The users whose clients get their connection settings from a deploy. The team configures the clients of other users."""
        return [user["name"] for user in self.own_users + of_purpose(self.users, "replication", "sentinel", "exporter")]

    @derived
    def acl_users(self) -> list[Login]:
        """The users, each with its `grants`."""
        return self.with_grants(self.users, self._extras, in_cache=False)

    def with_grants(self, users: list[Login], extras: Callable[[Login], list[str]], in_cache: bool) -> list[Login]:
        """Return the users, each with its `grants`, which include the rules that `extras` returns for it."""
        queues = {application.name: application.queues for application in self.model.site.applications}
        return [user | {"grants": redis_acl.grants(user, self.users, queues, in_cache, extras(user))} for user in users]

    def _extras(self, user: Login) -> list[str]:
        if user.get("purpose") != "producer" or not user.get("application"):
            return []
        extras = redis_acl.PRODUCER_EXTRAS.items()
        return [rule for variable, rule in extras if self.model.site.application_flag(user["application"], variable)]

    @derived
    def replication_users(self) -> list[Login]:
        return of_purpose(self.users, "replication")

    @derived
    def replication_user(self) -> Login:
        chosen = self.settings.text("redis_replication_user")
        return next((user for user in self.replication_users if not chosen or user["name"] == chosen), {})

    @derived
    def sentinel_user(self) -> Login:
        return next(iter(of_purpose(self.users, "sentinel")), {})

    @derived
    def passwords(self) -> list[str]:
        """The default user's password, and its previous one during a rotation."""
        return list(dict.fromkeys(map(self.settings.value, ("redis_requirepass", "redis_previous_requirepass"))))

    @derived
    def login_commands(self) -> list[str]:
        """The commands that every client sends. Redis refuses an ACL file with an unknown command, and SETINFO came with 7.2."""
        version = self.settings.text("site_releases", self.model.site.release_name, self.implementation)
        newer = ["+client|setinfo"] if tuple(map(int, version.split("."))) >= (7, 2) else []
        return ["+ping", "+hello", "+auth", "+client|setname", *newer]

    @derived
    def tls_files(self) -> dict[str, str]:
        names = ("ca", "certificate", "key") if self.settings.flag("redis_tls") else ()
        return {name: self.settings.text(f"pki_{name}_file") for name in names}

    @derived
    def tls_auth_clients(self) -> str:
        """The value of Redis's directive. With `no`, a server does not request a certificate, so an unsuitable one does no harm."""
        if self.settings.text("redis_tls_client_certificates") == "required":
            return "yes"
        return "optional" if self.replicated else "no"

    @derived
    def local_address(self) -> str:
        return local_address(self.settings.items("redis_bind"))

    @derived
    def server(self) -> LocalServer:
        port = self.settings.port("redis_port")
        return LocalServer(self.local_address, port, self.service, self.implementation, self.passwords, self.tls_files)

    # The disk guard

    @derived
    def has_guard(self) -> bool:
        return self.settings.number("redis_disk_reserve_mb") > 0

    @derived
    def guard_service(self) -> str:
        return f"{self.package}-disk-guard.service"

    @derived
    def guard(self) -> dict[str, Any]:
        return {
            "server": replace(self.server, port=self.settings.number("redis_port")),
            "files": [self.included_base, self.config],
            "reserve_mb": self.settings.number("redis_disk_reserve_mb"),
            "sentinels": sorted(self.settings.items("redis_sentinel_endpoints")),
            "master_name": self.settings.text("redis_sentinel_master"),
        }

    # Backups

    @derived
    def is_broker(self) -> bool:
        """False if every application uses RabbitMQ."""
        site = self.model.site
        brokers = {site.application_setting(application.name, "celery_broker") for application in site.applications}
        return (brokers or {self.settings.text("celery_broker")}) != {"rabbitmq"}

    @derived
    def backup_folder(self) -> str:
        return os.path.realpath(os.path.expanduser(self.settings.text("redis_backup_directory")))

    @derived
    def backup_hosts(self) -> list[str]:
        """The hosts that record the last backup."""
        return list(self.settings.group("redis") or self.settings.group("rabbitmq"))

    @derived
    def backup_records(self) -> list[Any]:
        records = (self.settings.value("__redis_recorded", "record", host=host, default=None) for host in self.backup_hosts)
        return list(filter(None, records))

    @derived
    def backup_catalog(self) -> dict[str, Any]:
        """The result of the lookup _backups."""
        return self.settings.mapping("__site_backup_catalog")

    @derived
    def backup_keys(self) -> Any:
        """The IDs of the encryption keys that each kept backup needs, by file name; None where they are unknown."""
        return self.backup_catalog["key_ids"]

    @derived
    def backup_index_file(self) -> str:
        return str(self.backup_catalog["files"]["key_ids"])

    @derived
    def persistent_backups(self) -> list[Any]:
        """The backups that count for the status. Files in a CI job's workspace vanish with the job."""
        return list(self.backup_catalog["own"]) if self.backup_catalog["persistent"] else []

    @derived
    def backup_record_files(self) -> list[str]:
        return [self.config, self.drop_in_file] if self.settings.group("redis") else [MARKER]

    @derived
    def restore_file(self) -> Any:
        return self.backup_catalog["restore_file"]

    @derived
    def restored(self) -> str:
        """The path of the snapshot that a second server loads for a restore.

        Check mode uses a separate file, because it can run during a restore.
        """
        return f"{self.data}-restored{'-check' if self.settings.flag('ansible_check_mode') else ''}/dump.rdb"

    @derived
    def roles(self) -> dict[str, Any]:
        """The result of redis_dump on each Redis host of the play."""
        members = self.settings.group("redis")
        return {host: self.settings.mapping("__redis_dump", host=host, default={}) for host in self.settings.play_hosts if host in members}
