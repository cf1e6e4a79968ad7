"""The last lines of a deploy: the plan of a dry run, or the summary of a real one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from ...module_utils.host.text import printable
from . import run_notes
from .effects import PAST, Effect, without_repeats

#: The actions that interrupt or start something.
_DISRUPTIVE = ("run", "start", "restart", "reload", "resume", "stop", "stop and remove")
UNTRIED = (
    "Whether the new revision of {} loads, reads all waiting tasks and passes its test. The deploy stops or rolls back if it does not."
)


@dataclass
class Host:
    """The notes of a host that has reached the end of the deploy."""

    effects: list[Effect] = field(default_factory=list)
    gaps: list[str] = field(default_factory=list)
    applications: dict[str, dict[str, Any]] = field(default_factory=dict)


@dataclass(frozen=True)
class Outcome:
    """What a deploy does, or has done."""

    is_dry: bool
    hosts: dict[str, Host]
    #: The hosts that have failed or were unreachable.
    missed: list[str]

    def gaps(self) -> list[str]:
        """Return a sentence for each thing that a dry run could not predict."""
        hosts_of: dict[str, list[str]] = {}
        for name, host in self.hosts.items():
            for gap in host.gaps:
                hosts_of.setdefault(gap, []).append(name)
        gaps = [f"{', '.join(names)}: {gap}" for gap, names in hosts_of.items()]
        changed = {name for host in self.hosts.values() for name, facts in host.applications.items() if facts["new_revision"]}
        if self.is_dry and changed:
            gaps.append(UNTRIED.format(" and ".join(sorted(changed))))
        return gaps

    def as_json(self) -> dict[str, Any]:
        """Return the fields for the command's --json."""
        actions = [{"host": name, **asdict(effect)} for name, host in self.hosts.items() for effect in host.effects]
        return {"actions": actions, "not_predicted": self.gaps()}

    def text(self, status_command: str = "") -> str:
        """Return the plan or the summary. Hosts with the same lines share them."""
        hosts_of: dict[tuple[str, ...], list[str]] = {}
        for name, host in self.hosts.items():
            hosts_of.setdefault(tuple(self._lines_of(host)), []).append(name)
        lines = ["Plan of the deploy. This dry run has changed nothing." if self.is_dry else "Summary of the deploy"]
        for own, names in hosts_of.items():
            lines += ["", f"{', '.join(names)}:", *(f"  {line}" for line in own)]
        if self.missed:
            lines += ["", f"This is incomplete, because these hosts failed or were unreachable: {', '.join(self.missed)}."]
        if gaps := self.gaps():
            lines += ["", "Not predicted:", *(f"  {gap}" for gap in gaps)]
        if status_command and not self.is_dry:
            lines += ["", f"To check the health of the whole deployment, run: {status_command}"]
        return "\n".join(printable(line, replacement=" ") for line in lines)

    def _lines_of(self, host: Host) -> Iterator[str]:
        verbs = [self._verb(effect) for effect in host.effects]
        width = max(map(len, verbs), default=0)
        for verb, effect in zip(verbs, host.effects, strict=True):
            yield f"{verb:<{width}}  {effect.subject}{f' ({effect.detail})' if effect.detail else ''}"
        if host.gaps:
            yield "The deploy does more here than a dry run can predict. See below."
        elif not any(effect.action in _DISRUPTIVE for effect in host.effects):
            yield "Nothing starts, restarts or stops, and no command runs." if self.is_dry else "Nothing was started, restarted or stopped."
        for name, facts in host.applications.items():
            commit = facts.get("commit", "")
            if self.is_dry and commit:
                yield f"The new release of {name} is from the commit {commit}."
            if "services" in facts:
                yield f"{name} has the release {facts['release']}{f', from the commit {commit}' if commit else ''}."
                states = Counter(facts["services"].values())
                counts = ", ".join(f"{count} {state}" for state, count in sorted(states.items()))
                yield f"Its services, when the deploy last saw them: {counts or 'none'}."

    def _verb(self, effect: Effect) -> str:
        if not self.is_dry:
            return PAST[effect.action]
        return effect.action if effect.certain else f"may {effect.action}"


def gaps_of(missing: Mapping[str, Any]) -> Iterator[str]:
    """Yield what a dry run cannot predict on a host that lacks something. `missing` is the option of the module `_outcome`."""
    if packages := missing.get("packages"):
        yield f"The installation of {', '.join(sorted(packages))}, and the start of the services that need these packages."
    if missing.get("certificate"):
        yield "The host's first certificate, and the restarts of the services that use it."
    if missing.get("monitors"):
        yield "The first build and start of Flower or the Celery exporter."
    if application := missing.get("application"):
        yield f"The first build of {application} on this host, and the start of its services."
        for command in missing.get("commands") or ():
            yield f"Whether this deploy command runs: {command}"


def of_notes(notes: Iterable[run_notes.Note], is_dry: bool, missed: Collection[str]) -> Outcome | None:
    """Return the outcome of a run; None unless a host has reached the end of site.yml."""
    notes = list(notes)
    hosts = {name: Host() for name in sorted({name for name, kind, _ in notes if kind == run_notes.END} - set(missed))}
    for name, kind, value in notes:
        if name not in hosts:
            continue
        if kind == run_notes.EFFECT:
            hosts[name].effects.append(Effect(**value))
        elif kind == run_notes.GAP:
            hosts[name].gaps.append(value)
        elif kind == run_notes.APPLICATION:
            hosts[name].applications.setdefault(value["name"], {}).update(value)
    for host in hosts.values():
        host.effects = without_repeats(host.effects)
    return Outcome(is_dry, hosts, sorted(missed)) if hosts else None


def take(stats: Any, is_dry: bool) -> Outcome | None:
    """Return the outcome of the playbook that has just ended, to the first callback that asks."""
    missed = {host for counts in (stats.failures, stats.dark) for host, count in counts.items() if count}
    return of_notes(run_notes.end(), is_dry, missed)
