"""The plan or the result of a deploy, as data. outcome_text.py formats it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from ...module_utils.host.restart_reasons import NEW
from . import run_notes
from .effects import IMPACTS, Effect, of_build_commands, without_repeats

UNBUILT = "Whether the new release of {} builds."
UNTRIED = "Whether the new revision of {} loads, reads all waiting tasks and passes its test. If not, the deploy stops or rolls back."


@dataclass(frozen=True)
class Application:
    """An application on a host. A release or a commit is empty if there is none, or if it is unknown."""

    name: str
    #: The release that the inventory asks for.
    release: str = ""
    commit: str = ""
    #: The release that the host had before the run.
    earlier_release: str = ""
    earlier_commit: str = ""
    is_new_revision: bool = False
    #: False if --tags has left out the switch.
    is_switched: bool = False
    #: The workers whose old processes were still busy at the end of their switch.
    finishing: list[str] = field(default_factory=list)


@dataclass
class Host:
    """The notes of a host that has reached the end of the deploy."""

    effects: list[Effect] = field(default_factory=list)
    gaps: list[str] = field(default_factory=list)
    applications: list[Application] = field(default_factory=list)
    broker: str = ""
    #: Whether Ansible has counted a change. Some changes, such as to an ordinary file, have no `Effect`.
    is_changed: bool = False

    def impact(self, effect: Effect) -> str:
        """Return the words for an effect's impact; '' if it has none."""
        if not effect.impact:
            return ""
        on_broker, on_other_redis = IMPACTS[effect.impact]
        return on_other_redis if self.broker == "rabbitmq" else on_broker


@dataclass(frozen=True)
class Outcome:
    """The plan of a dry run, or the result of a deploy."""

    is_dry: bool
    hosts: dict[str, Host]
    #: The hosts that have failed or were unreachable.
    missed: list[str]
    #: The hosts that switch together, in their order.
    batches: list[list[str]]
    #: The `summary`, `problems` and `nonblocking_problems` of `status`; None if the run has not asked for them.
    health: dict[str, Any] | None

    def gaps(self) -> list[str]:
        """Return a sentence for each part of the deploy that a dry run cannot predict."""
        if not self.is_dry:
            return []
        hosts_of: dict[str, list[str]] = {}
        for name, host in self.hosts.items():
            for gap in host.gaps:
                hosts_of.setdefault(gap, []).append(name)
        gaps = [f"{', '.join(names)}: {gap}" for gap, names in hosts_of.items()]
        builders = [host for host in self.hosts.values() if any(effect.action == "build" for effect in host.effects)]
        if unbuilt := {one.name for host in builders for one in host.applications if one.release != one.earlier_release}:
            gaps.append(UNBUILT.format(" and ".join(sorted(unbuilt))))
        if untried := {one.name for host in self.hosts.values() for one in host.applications if one.is_new_revision}:
            gaps.append(UNTRIED.format(" and ".join(sorted(untried))))
        return gaps

    def as_json(self) -> dict[str, Any]:
        """Return the fields for the command's --json."""
        actions, applications = [], []
        for name, host in self.hosts.items():
            actions += [{"host": name, **asdict(effect), "impact": host.impact(effect)} for effect in host.effects]
            applications += [{"host": name, **asdict(application)} for application in host.applications]
        return {
            "actions": actions,
            "applications": applications,
            "batches": self.batches,
            "not_predicted": self.gaps(),
            "health": self.health,
        }


def note_new_host(host: str, new: Mapping[str, Any]) -> None:
    """Note the steps that a dry run has skipped because the host is not set up yet. `new` is the option of the module `_outcome`."""
    effects, gaps = [], []
    if packages := new.get("packages"):
        gaps.append(f"The installation of {', '.join(sorted(packages))}, and the settings, users and queues of their services.")
    if new.get("certificate"):
        gaps.append("The host's first certificate, and the restarts of running services that use it.")
    if new.get("monitors"):
        gaps.append("The first build of Flower or the Celery exporter.")
    if application := new.get("application"):
        run_notes.add(host, run_notes.APPLICATION, {**application, "is_new_revision": True, "is_switched": True})
        effects += [Effect("add", f"the application {application['name']}"), Effect("build", f"the release {application['release']}")]
        if count := new.get("build_commands"):
            effects.append(of_build_commands(count, application["name"]))
        effects += [Effect("run", command) for command in new.get("commands", ())]
    effects += [Effect("start", unit, (NEW,)) for unit, done in new.get("units", {}).items() if done == "started"]
    run_notes.add(host, run_notes.EFFECT, *map(asdict, effects))
    run_notes.add(host, run_notes.GAP, *gaps)


def _host(notes: Mapping[str, list[Any]], is_changed: bool) -> Host:
    facts: dict[str, dict[str, Any]] = {}
    for note in notes.get(run_notes.APPLICATION, ()):
        facts.setdefault(note["name"], {}).update(note)
    effects = without_repeats([Effect(**note) for note in notes.get(run_notes.EFFECT, ())])
    applications = [Application(**fields) for fields in facts.values()]
    return Host(effects, notes.get(run_notes.GAP, []), applications, notes[run_notes.END][-1], is_changed)


def _batches(notes: Iterable[run_notes.Note], hosts: Mapping[str, Host]) -> Iterator[list[str]]:
    """Yield the batches of the switch, without the hosts on which it changes nothing."""
    for batch in dict.fromkeys(tuple(value) for _, kind, value in notes if kind == run_notes.BATCH):
        if switching := [name for name in batch if name in hosts and any(one.is_new_revision for one in hosts[name].applications)]:
            yield switching


def of_notes(notes: list[run_notes.Note], is_dry: bool, missed: Collection[str], changed: Collection[str] = ()) -> Outcome | None:
    """Return the outcome of a run; None unless a host has reached the end of site.yml. `changed` has the hosts with changed tasks."""
    by_host: dict[str, dict[str, list[Any]]] = {}
    for name, kind, value in notes:
        by_host.setdefault(name, {}).setdefault(kind, []).append(value)
    ended = sorted(name for name, kinds in by_host.items() if run_notes.END in kinds and name not in missed)
    hosts = {name: _host(by_host[name], name in changed) for name in ended}
    health = next((value for _, kind, value in notes if kind == run_notes.HEALTH), None)
    return Outcome(is_dry, hosts, sorted(missed), list(_batches(notes, hosts)), health) if hosts else None


def take(stats: Any, is_dry: bool) -> Outcome | None:
    """Return the outcome of the playbook that has just ended, to the first callback that asks."""
    missed = {host for counts in (stats.failures, stats.dark) for host, count in counts.items() if count}
    return of_notes(run_notes.take(), is_dry, missed, {host for host, count in stats.changed.items() if count})
