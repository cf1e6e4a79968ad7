"""The changes that operators have made since a backup, according to the records of effects in the hosts' audit logs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from ...module_utils.releases.release_history import release_id
from ...module_utils.upgrades.old_formats import effect_in_details

Facts = Mapping[str, Any]


def _releases_of(run: Facts) -> set[str]:
    """Return the release IDs at the end of a run's details, where `lock_keeper` appends them."""
    last = str(run.get("details", "")).rpartition("; ")[2]
    if not last.startswith("release "):
        return set()
    return set(map(release_id, last.removeprefix("release ").split(", ")))


class History:
    """The operations since the Unix time `taken`, from the results of `_data_identity` by host."""

    def __init__(self, answers: Mapping[str, Facts], taken: float) -> None:
        since = datetime.fromtimestamp(taken, UTC).strftime("%Y-%m-%dT%H:%M:%S")
        logs = {host: answer.get("runs", ()) for host, answer in answers.items()}
        self._surviving = {host for host, runs in logs.items() if any(run["started"] < since for run in runs)}
        recent = [run for runs in logs.values() for run in runs if run["started"] >= since]
        # Include runs that ended after the backup, because a deploy may have been running while another controller took it.
        ended_later = (run for runs in logs.values() for run in runs if (run.get("ended") or run["started"]) >= since)
        self._ended_later = sorted(ended_later, key=lambda run: run["started"])
        recent.sort(key=lambda run: run["started"])
        self._runs = [run if "application" in run else effect_in_details(run) | run for run in recent]

    def has_survivor(self, hosts: Sequence[str]) -> bool:
        """Return whether one of these hosts has existed since the backup."""
        return not self._surviving.isdisjoint(hosts)

    def has_run(self, operation: str) -> bool:
        """Return whether an operation has been started since the backup."""
        return any(run["operation"] == operation for run in self._runs)

    def last_releases(self, applications: int) -> set[str]:
        """Return the releases that runs since the backup may have left on the hosts, given the number of applications.

        The search goes back to the last successful run that names a release for each application. The history does not say which
        application a release belongs to, nor whether a failed run left its release in place. Runs of `recover` are ignored.
        """
        found: set[str] = set()
        for run in reversed([run for run in self._ended_later if run["operation"] != "recover"]):
            releases = _releases_of(run)
            found |= releases
            if run["outcome"] == "succeeded" and len(releases) >= applications:
                break
        return found

    def _runs_of(self, application: str) -> list[Facts]:
        # Runs without an application apply to all applications, because version 0.10.0 did not record it for purges.
        return [run for run in self._runs if run.get("application", application) == application]

    def targets(self, effect: str, application: str) -> list[str]:
        """Return the IDs that were `revoked`, `replayed` or `purged`, or the queues that were `resumed`."""
        return [target for run in self._runs_of(application) for target in run.get(effect, ())]

    def pauses(self, application: str, saved: Facts) -> dict[str, Any]:
        """Return the details of each pause that still applies, by queue, given the pauses in the backup."""
        pauses = dict(saved)
        for run in self._runs_of(application):
            pauses |= run.get("paused", {})
            for queue in run.get("resumed", ()):
                pauses.pop(queue, None)
        return pauses
