"""The name and the hosts of an application."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ..connections import Client
from ..section import derived


@dataclass(frozen=True)
class Base(Client):
    """The attributes that all other parts read."""

    @derived
    def name(self) -> str:
        return self.settings.text("celery_app_name")

    @derived
    def in_container(self) -> bool:
        return self.settings.text("celery_app_runtime") == "container"

    @derived
    def is_rollback(self) -> bool:
        return self.settings.is_defined("__celery_app_rollback")

    def _home(self) -> str:
        return self.settings.text("celery_app_home")

    def _workers(self) -> list[dict[str, Any]]:
        return self.settings.items("celery_worker_list") if self.settings.in_group("celery_worker") else []

    # Hosts

    @derived
    def hosts(self) -> list[str]:
        return self.model.site.service_hosts_by_application.get(self.name, [])

    @derived
    def first_host(self) -> str:
        """The host that does the work that is needed only once: the first that this run reaches, if possible not a new host."""
        reached = set(self.settings.play_hosts)
        hosts = [host for host in self.hosts if host in reached]
        rolled_back = self.settings.mapping("__rollback_plan", "releases", default={})
        return next((host for host in hosts if host in rolled_back or self._running_on(host)), next(iter(hosts), ""))

    def _running_on(self, host: str) -> dict[str, Any]:
        """Return the revision that the preflight has found on a host; empty if there is none."""
        return self.model.probe.optional.of(host).applications.get(self.name, {})

    @derived
    def service_roles(self) -> list[str]:
        return [role for role in ("celery_worker", "celery_beat") if self.settings.in_group(role)]

    @derived
    def others_here(self) -> list[dict[str, Any]]:
        """The account and the home that the inventory sets for the other applications on this machine."""
        settings, names = self.settings, ("celery_app_user", "celery_app_home")
        hosts = [host for host in self.model.site.machine_names if host != settings.host]
        return [{name: settings.of_host(host, name) for name in names if settings.inputs.is_set(name, host)} for host in hosts]
