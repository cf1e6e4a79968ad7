"""The deployment as a whole: its machines, its applications, and the roles of each host."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from ..application.python_targets import python_targets
from .accounts import Account, Secret, application_users
from .inputs import unique
from .section import Section, derived
from .topology import ALIASES, DEFAULT_QUEUES, GROUPS, Inventory, queue_names

#: The roles of hosts in the order of their validation, each with its groups. None means that settings decide the role's groups.
ROLES: dict[str, tuple[str, ...] | None] = {
    "packages": ("all",),
    "pki": ("pki",),
    "redis": ("redis",),
    "redis_sentinel": ("redis_sentinel",),
    "rabbitmq": ("rabbitmq",),
    "celery_app": ("celery_worker", "celery_beat"),
    "celery_worker": ("celery_worker",),
    "celery_beat": ("celery_beat",),
    "celery_producer": ("celery_producer",),
    "celery_monitor": ("celery_flower", "monitoring"),
    "monitoring_proxy": ("celery_flower", "monitoring"),
    "celery_flower": ("celery_flower",),
    "exporters": None,
    "prometheus": ("monitoring",),
    "alertmanager": ("monitoring",),
    "dashboards": ("monitoring",),
    "log_forwarder": None,
    "host_checks": ("redis", "redis_sentinel", "rabbitmq", *GROUPS, "celery_flower", "monitoring"),
    "firewall": ("all",),
}
#: The databases of the inventory's Redis that applications use by default.
BROKER_DATABASE, RESULTS_DATABASE = "0", "1"
#: The only roles of an alias. All other roles exist once per machine.
APPLICATION_ROLES = ("celery_app", *GROUPS)
#: The tags of roles that do not need the application's source.
SERVICE_TAGS = re.compile(
    r"(alertmanager|celery_(flower|monitor|producer)|dashboards|exporters|firewall|host_checks|log_forwarder|monitoring_proxy|pki"
    r"|prometheus|rabbitmq|redis)(_|$)"
)


@dataclass(frozen=True)
class Application:
    """A Celery application of the deployment."""

    name: str
    #: The hosts of the application's workers, beats and producers. Empty if only this host's variables name the application.
    hosts: tuple[str, ...]
    queues: tuple[str, ...]


@dataclass(frozen=True)
class Site(Section):
    """The role site."""

    @property
    def inventory(self) -> Inventory:
        return Inventory(self.settings.group, self.settings.of_host)

    @derived
    def runtime_source(self) -> str:
        """The runtime package's directory on the controller."""
        return f"{self.settings.text('__site_collection')}/runtime"

    # Roles

    @derived
    def role_groups(self) -> dict[str, tuple[str, ...]]:
        # The validation needs the roles, so an invalid value must not raise here. The validation reports it later.
        measured = self.settings.value("exporters_groups") if self.settings.group("monitoring") else ()
        chosen = {
            "exporters": tuple(map(str, measured)) if isinstance(measured, Iterable) else (),
            "log_forwarder": ("all",) if self.settings.flag("log_forwarder_address") else (),
        }
        return {role: groups or chosen[role] for role, groups in ROLES.items()}

    @derived
    def roles(self) -> list[str]:
        groups = {*self.settings.items("group_names"), "all"}
        roles = APPLICATION_ROLES if ALIASES in groups else ROLES
        return [role for role in roles if groups.intersection(self.role_groups[role])]

    @derived
    def machine_groups(self) -> list[str]:
        """The groups that an alias must not be in. An alias gets the certificate of its machine, so it may be in pki."""
        groups = [group for role, groups in self.role_groups.items() if role not in APPLICATION_ROLES for group in groups]
        return [group for group in dict.fromkeys(groups) if group not in ("all", "pki", *GROUPS)]

    @derived
    def deploys_application(self) -> bool:
        """Whether the run's tags select the application. An unknown tag may be on a user's import of the whole site."""
        return not all(map(SERVICE_TAGS.match, self.settings.items("ansible_run_tags", default=["all"])))

    @derived
    def reads_source(self) -> bool:
        """Whether the run builds a release from the application's source."""
        return self.deploys_application and not self.settings.switch("site_keep_release")

    @derived
    def is_new(self) -> bool:
        """Whether this host joins the deployment or its application.

        A machine that was cloned from a disk image counts, because its record has another host's names.
        """
        has_name = self.settings.host in self.settings.items("__site_identity", "record", "names", default=[])
        return not has_name or ("celery_app" in self.roles and not self.model.celery_app.source.running)

    @derived
    def excluded_hosts(self) -> list[str]:
        """The hosts that --limit excludes."""
        if not self.settings.is_defined("ansible_limit"):
            return []
        return sorted({*self.assigned_hosts} - {*self.settings.items("ansible_play_hosts_all")})

    @derived
    def limit_for_new_hosts(self) -> str:
        """The value of --limit that a deploy to new hosts needs.

        It has the run's hosts, the brokers and the monitoring hosts. With --keep-release, it also has a host to copy the release from.
        """
        needed = {
            *self.settings.items("ansible_play_hosts_all"),
            *self.inventory.members(("redis", "redis_sentinel", "rabbitmq", "monitoring")),
        }
        application = self.model.celery_app
        if "celery_app" in self.roles and application.fleet.joins and not application.fleet.fleet_releases:
            needed.update([host for host in application.hosts if host in self.excluded_hosts][:1])
        return ",".join(sorted(needed))

    # Machines

    @derived
    def assigned_hosts(self) -> list[str]:
        return self.inventory.assigned_hosts()

    @derived
    def measured_hosts(self) -> list[str]:
        """The machines that have exporters, sorted so that the inventory's order changes no file."""
        return sorted(self.inventory.machines(self.settings.items("exporters_groups")))

    @derived
    def internal_addresses(self) -> dict[str, str]:
        return {host: self.inventory.internal_address(host) for host in self.assigned_hosts}

    @derived
    def address_advice(self) -> str:
        """A sentence that proposes this host's private addresses."""
        own = map(ipaddress.ip_address, self.settings.fact("all_ipv4_addresses", default=[]))
        guesses = " or ".join([str(address) for address in own if not address.is_global and not address.is_link_local][:4])
        advice = "On each host, set site_internal_address to the address at which the other hosts reach it"
        return advice + (guesses and f", probably {guesses} on {self.settings.host}")

    @derived
    def names_by_host(self) -> dict[str, list[str]]:
        return self.inventory.machine_names(self.assigned_hosts)

    @derived
    def machine_names(self) -> list[str]:
        """The names of this machine in the inventory: its own, and an alias for each further application."""
        return self.names_by_host.get(self.settings.host) or self.inventory.names_of_machine(self.settings.host)

    @derived
    def machine(self) -> str:
        """The name of this machine that is not an alias."""
        return self.machine_names[0] if self.settings.host in self.settings.group(ALIASES) else self.settings.host

    @derived
    def machine_throttle(self) -> int:
        """How many hosts may run a task at once that changes their whole machine; 0 for any number."""
        return 1 if len(self.machine_names) > 1 else 0

    @derived
    def machine_applications(self) -> list[Any]:
        hosts = [host for host in self.machine_names if host in self.application_entries]
        return [self.settings.value("celery_app_name", host=host, default="") for host in hosts]

    # Applications

    @derived
    def application_entries(self) -> list[str]:
        """The hosts that have an application."""
        return self.inventory.members(GROUPS)

    @derived
    def hosts_by_application(self) -> dict[str, list[str]]:
        return self.inventory.sorted_by_application(self.application_entries)

    @derived
    def service_hosts_by_application(self) -> dict[str, list[str]]:
        """The hosts that get each application's releases."""
        return self.inventory.sorted_by_application(self.inventory.members(("celery_worker", "celery_beat", "celery_platform_app")))

    @derived
    def own_application(self) -> str:
        """The application that the inventory names for this host; '' if it names none."""
        return str(self.settings.of_host(self.settings.host, "celery_app_name") or "")

    @derived
    def applications(self) -> list[Application]:
        """All applications, in the order of the inventory."""
        return [
            Application(
                name,
                tuple(self.hosts_by_application.get(name, ())),
                tuple(queue_names(self.application_setting(name, "celery_app_queues") or DEFAULT_QUEUES)),
            )
            for name in dict.fromkeys(filter(None, [*self.hosts_by_application, self.own_application]))
        ]

    @derived
    def rabbitmq_applications(self) -> list[str]:
        """The names of the applications whose broker is RabbitMQ."""
        return [one.name for one in self.applications if self.application_setting(one.name, "celery_broker") == "rabbitmq"]

    def _uses_default(self, application: str, variable: str) -> bool:
        return not any(self.settings.inputs.is_set(variable, host) for host in self.hosts_by_application.get(application, ()))

    @derived
    def broker_places(self) -> dict[str, tuple[str, str]]:
        """The broker of each application, and its database or vhost there. An application with its own broker URL is left out."""
        names = [one.name for one in self.applications if self._uses_default(one.name, "celery_app_broker_url")]
        return {name: ("rabbitmq", name) if name in self.rabbitmq_applications else ("redis", BROKER_DATABASE) for name in names}

    @derived
    def data_places(self) -> dict[str, list[str]]:
        """The databases or vhosts that hold tasks or results, by broker.

        Any other database may be a cache, which its owner is free to empty.
        """
        places = set(self.broker_places.values())
        if any(self._uses_default(one.name, "celery_app_result_backend") for one in self.applications):
            places.add(("redis", RESULTS_DATABASE))
        for host in self.settings.group("redis")[:1]:
            for user in self.settings.of_host(host, "redis_users") or ():
                places.update(("redis", str(database)) for database in user.get("databases") or ())
        return {broker: sorted(place for owner, place in places if owner == broker) for broker in ("redis", "rabbitmq")}

    @derived
    def backup_recipients(self) -> dict[str, Any]:
        """The value of `redis_backup_recipients` on each broker's host. Ansible's `hostvars` would miss the name with the prefix."""
        hosts = (*self.settings.group("redis"), *self.settings.group("rabbitmq"))
        return {host: self.settings.of_host(host, "redis_backup_recipients") or [] for host in hosts}

    @derived
    def backup_packages(self) -> list[str]:
        """The packages that this host needs for a backup of RabbitMQ. The package mirror may be down when the backup is taken."""
        settings = self.settings
        if not any(self.backup_recipients.values()):
            return []
        if settings.host in settings.group("rabbitmq"):
            return ["age"]
        runs_application = settings.host in (*settings.group("celery_worker"), *settings.group("celery_beat"))
        return ["age"] if runs_application and self.own_application in self.rabbitmq_applications else []

    def host_that_sets(self, application: str, variable: str) -> str:
        """Return the first host of an application that sets a variable, or else this host if it is configured for it; '' if none."""
        inputs = self.settings.inputs

        def search() -> dict[str, str]:
            hosts = self.hosts_by_application
            return {name: next((host for host in hosts[name] if inputs.is_set(variable, host)), "") for name in hosts}

        found = inputs.remember(f"site.host_that_sets.{variable}", search).get(application)
        return found or (self.settings.host if application == self.own_application else "")

    def application_setting(self, application: str, variable: str) -> Any:
        """Return the value that the inventory sets for an application; None if it sets none."""
        host = self.host_that_sets(application, variable)
        return self.settings.of_host(host, variable) if host else None

    def application_flag(self, application: str, variable: str) -> bool:
        """Return whether the inventory turns on a setting for an application."""
        return str(self.application_setting(application, variable)).lower() in ("true", "yes", "on", "1")

    def application_accounts(self, broker: str) -> list[Account]:
        """Return the users of each application's workers and producers in a broker."""
        return [
            Account(user, purpose, Secret(variable, self.host_that_sets(name, variable)), name)
            for name in (application.name for application in self.applications)
            for user, purpose, variable in application_users(name, broker, self.application_setting(name, "celery_producer_user"))
        ]

    # This host's system

    @derived
    def facts(self) -> dict[str, Any]:
        """The facts for templates. Without a host, there may be none."""
        return dict(self.settings.fact() or self.settings.value("ansible_facts"))

    @derived
    def release_name(self) -> str:
        name = self.settings.fact("distribution")
        return f"{name} {self.settings.fact('distribution_version' if name == 'Ubuntu' else 'distribution_major_version')}"

    @derived
    def release(self) -> dict[str, Any]:
        """This host's entry in `site_releases`; empty for an unknown release."""
        return self.settings.mapping("site_releases", self.release_name, default={})

    @derived
    def untested_releases(self) -> list[str]:
        return [name for name, release in self.settings.mapping("site_releases").items() if "untested" in release]

    @derived
    def too_old(self) -> list[dict[str, str]]:
        """The roles of this host that its release cannot run, each with the reason."""
        reasons = self.release.get("too_old", {})
        return [{"key": role, "value": reason} for role, reason in reasons.items() if role in self.settings.items("site_roles")]

    @derived
    def oldest_python(self) -> str:
        """The oldest Python that runs this host's modules. A producer's modules also run on Ubuntu 22.04."""
        return "3.10" if set(self.roles) <= {"packages", "pki", "celery_producer", "log_forwarder", "host_checks", "firewall"} else "3.11"

    @derived
    def python_suffix(self) -> str:
        """The host's Python as it appears in the names of releases, such as `py3.13`."""
        version = self.settings.fact("python", "version")
        return f"py{version['major']}.{version['minor']}"

    @derived
    def python_targets(self) -> list[str]:
        """The Python versions of the play's hosts, for which wheels are downloaded."""
        facts = [
            {fact: self.settings.fact(fact, host=host, default={}) for fact in ("python", "architecture")}
            for host in self.settings.play_hosts
        ]
        return python_targets({"ansible_facts": found} for found in facts)

    @derived
    def apt_environment(self) -> dict[str, str]:
        """The environment of apt, which has its own configuration if packages do not come from the host's sources."""
        is_custom = any(self.settings.flag(f"packages_{name}") for name in ("vendor", "sources", "proxy"))
        return {"APT_CONFIG": "/etc/apt/celery-platform/apt.conf"} if is_custom else {}

    @derived
    def settings_record(self) -> str:
        """The file with the digests of the settings that this host was last deployed with."""
        return f"/var/lib/celery-platform/settings/{self.settings.host}.json"

    # The preflight's findings

    @derived
    def refused_takeovers(self) -> list[dict[str, Any]]:
        """The services that are in use and that `site_takeover` does not list."""
        in_use = self.model.probe.in_use
        return [{"key": name, "value": found} for name, found in in_use.items() if name not in self.settings.items("site_takeover")]

    @derived
    def complete_accounts(self) -> list[str]:
        """The claimed accounts that exist and have a group of their name."""
        return [name for name, account in self.model.probe.accounts.items() if account["has_group"]]

    def has_taken_over(self, unit: str) -> bool:
        return unit in self.model.probe.optional.taken_over

    def has_path(self, path: str) -> bool:
        """Return whether a path that a probe asked for exists."""
        return path in self.model.probe.paths

    def wrong_names(self, names: list[str]) -> list[str]:
        """Return a description of each name that this host resolves to the wrong address."""
        found = self.model.probe.optional.wrong_names
        return [found[name] for name in unique(names) if name in found]
