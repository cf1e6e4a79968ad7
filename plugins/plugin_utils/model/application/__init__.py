"""The application of a host: its name, its hosts, and a component for each further subject."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ..section import Section, component, derived
from .client import Connections
from .commands import Commands
from .files import Files
from .fleet import Fleet
from .release import Release
from .runtime import Runtime


@dataclass(frozen=True)
class CeleryApp(Section):
    """The role celery_app. Python reads a component's attribute as `celery_app.files.etc`, and a template as `__celery_app.etc`."""

    client = component(Connections)
    commands = component(Commands)
    files = component(Files)
    fleet = component(Fleet)
    runtime = component(Runtime)
    source = component(Release)

    @derived
    def name(self) -> str:
        return self.settings.text("celery_app_name")

    @derived
    def in_container(self) -> bool:
        return self.settings.text("celery_app_runtime") == "container"

    @derived
    def is_rollback(self) -> bool:
        return self.settings.is_defined("__celery_app_rollback")

    def home(self) -> str:
        """Return the directory with the releases."""
        return self.settings.text("celery_app_home")

    def workers(self) -> list[dict[str, Any]]:
        """Return this host's entries of `celery_worker_list`."""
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
        return next((host for host in hosts if host in rolled_back or self.running_on(host)), next(iter(hosts), ""))

    def running_on(self, host: str) -> dict[str, Any]:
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
