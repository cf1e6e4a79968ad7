"""Values that depend on the application's other hosts: the release that a joining host gets, and its scheduled companions."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Any

from ....module_utils.formats.release_files import KEPT_ARCHIVE
from ....module_utils.host.systemd_units import DRAINED
from ....module_utils.releases.release_history import release_id, with_commit
from ...variables.queues import queue_list
from ..inputs import UndefinedError
from ..section import Section, derived
from ..topology import is_placed_once, runs_companion


@dataclass(frozen=True)
class Fleet(Section):
    """Values from the preflight's results on all hosts. A host that the run has not reached has no results."""

    def _is_drained(self, host: str) -> bool:
        return DRAINED in self.model.probe.optional.of(host).paths

    def _release_of(self, host: str) -> str:
        return release_id(os.path.basename(self.model.celery_app.running_on(host).get("release", "")))

    @derived
    def unseen_hosts(self) -> list[str]:
        """The hosts that are unreachable or outside the run."""
        return [host for host in self.model.celery_app.hosts if not self.model.probe.optional.of(host).roles]

    # Releases

    @derived
    def fleet_releases(self) -> list[dict[str, str]]:
        """The `id`, the `commit` and the `hosts` of each release that runs.

        Drained hosts count only if no other host can have a release.
        """
        application = self.model.celery_app
        deployed = [host for host in application.hosts if self._release_of(host)]
        serving = [host for host in deployed if not self._is_drained(host)] or ([] if self.unseen_hosts else deployed)
        found = []
        for release in sorted({*map(self._release_of, serving)}):
            hosts = [host for host in serving if self._release_of(host) == release]
            commits = (commit for host in hosts if (commit := application.running_on(host).get("commit")))
            found.append({"id": release, "commit": next(commits, ""), "hosts": ", ".join(hosts)})
        return found

    @derived
    def fleet_releases_shown(self) -> str:
        """`fleet_releases` for a message."""
        return "; ".join(f"{with_commit(release['id'], release['commit'])} on {release['hosts']}" for release in self.fleet_releases)

    @derived
    def fleet_release(self) -> dict[str, str]:
        """The release that a joining host copies: an entry of `fleet_releases`, with its `source`, and its `image` or its `archive`.

        `origin` is the host to copy from; empty if no host has kept the release.
        """
        if len(self.fleet_releases) != 1:
            raise UndefinedError(f"The hosts of {self.model.celery_app.name} do not run exactly one release.")
        release = self.fleet_releases[0]
        for host in self.model.celery_app.hosts:
            found = self.model.celery_app.running_on(host)
            if self._release_of(host) == release["id"] and (found.get("image") or found.get("has_archive")):
                archive = f"{found['release']}/{KEPT_ARCHIVE}"
                return release | {"origin": host, "source": found["source"], "image": found["image"], "archive": archive}
        return release | {"origin": "", "source": "", "image": "", "archive": ""}

    def _joins(self, host: str) -> bool:
        settings = self.settings
        # Never copy a release during an operation that only reconfigures hosts, such as `rotate`, which sets __site_reconfigures.
        if not settings.switch("site_keep_release") or settings.is_defined("__site_reconfigures") or host in self.unseen_hosts:
            return False
        if release := self._release_of(host):
            return self._is_drained(host) and len(self.fleet_releases) == 1 and release != self.fleet_releases[0]["id"]
        return not self.model.probe.optional.of(host).legacy

    @derived
    def joins(self) -> bool:
        """Whether a deploy with --keep-release copies the other hosts' release to this host.

        It does so for a new host, and for a drained host that lacks the release.
        """
        return self._joins(self.settings.host)

    @derived
    def fleet_commands(self) -> list[str] | None:
        """The digests of the deploy commands that have run for the fleet's release; None if they are unknown."""
        application = self.model.celery_app
        found = (application.running_on(host).get("commands") for host in application.hosts if not self._joins(host))
        return next((commands for commands in found if commands is not None), None)

    @derived
    def keeps_release(self) -> bool:
        return self.settings.switch("site_keep_release") and not self.joins

    @derived
    def builder(self) -> str:
        """The host that packs the release on the controller, or copies it there."""
        application = self.model.celery_app
        if not self.settings.switch("site_keep_release"):
            return application.first_host
        return next((host for host in application.hosts if host in self.settings.play_hosts and self._joins(host)), "")

    @derived
    def machine_fleets(self) -> dict[str, list[str]]:
        """The worker and beat hosts of each application on this machine."""
        site = self.model.site
        fleets = site.inventory.sorted_by_application(site.inventory.members(("celery_worker", "celery_beat")))
        return {name: hosts for name, hosts in fleets.items() if not set(hosts).isdisjoint(site.machine_names)}

    def _queues_of(self, host: str) -> list[str]:
        if host not in self.settings.group("celery_worker"):
            return []
        return [queue for worker in self.model.site.inventory.workers([host]) for queue in queue_list(worker["queues"])]

    @derived
    def consumed_queues(self) -> list[str]:
        """The queues of this host's workers."""
        return self._queues_of(self.settings.host)

    @derived
    def duties(self) -> dict[str, Any]:
        """The `queues` of each host, whether it runs `beat`, and whether its machine `is_shared` with other applications."""
        application = self.model.celery_app
        settings, site = self.settings, self.model.site
        machines = site.inventory.machine_names(site.inventory.members(("celery_worker", "celery_beat")))
        return {
            host: {
                "queues": self._queues_of(host),
                "beat": host in settings.group("celery_beat"),
                "is_shared": len(machines.get(host, ())) > 1,
            }
            for host in application.hosts
        }

    # Companions

    @derived
    def possible_companions(self) -> list[dict[str, Any]]:
        """The companions that this host may run."""
        places = [self.settings.host, *self.settings.items("group_names")]
        return [one for one in self.settings.items("celery_app_companions") if runs_companion(one, places)]

    @derived
    def companions(self) -> list[dict[str, Any]]:
        """The companions that this host runs. A rollback moves no companion, so the host keeps those that it has."""
        application = self.model.celery_app
        if application.is_rollback or len(application.hosts) < 2:
            return self.possible_companions
        return [one for one in self.possible_companions if not is_placed_once(one) or self._host_of(one["name"]) == self.settings.host]

    @derived
    def unplaced_companions(self) -> list[str]:
        """The names of the scheduled companions that a host outside this run may have, or that no host has yet."""
        return [one["name"] for one in self.possible_companions if is_placed_once(one) and not self._host_of(one["name"])]

    def _host_of(self, companion: str) -> str:
        """Return the host that runs a scheduled companion, preferring the host that already has its timer.

        Several hosts can have the timer, because a machine that is cloned from a drained host gets a copy. A host that is not drained wins.
        """
        application = self.model.celery_app
        timer = f"celery-{application.name}-timer@{companion}.timer"
        hosts = [host for host in application.hosts if timer in application.running_on(host).get("timers", ())]
        if not hosts and not self.unseen_hosts:
            hosts = [host for host in application.hosts if host in self.settings.items("ansible_play_batch")]
        return min(hosts, key=lambda host: (self._is_drained(host), not application.running_on(host)), default="")
