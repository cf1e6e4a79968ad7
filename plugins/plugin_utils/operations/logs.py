"""The operation `logs`: choose the units, and merge the hosts' entries by time."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from ...module_utils.host.text import printable
from .fleet import Call, Fleet, Report, error_of
from .options import RefusedError
from .restart import named

#: An entry of module_utils/remote/journal.py, with its `host` added.
Entry = Mapping[str, Any]
SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
ALL_SERVICES = ("worker@*", "beat", "companion@*", "timer@*")


def hosts_of(fleet: Fleet, application: str | None) -> list[str]:
    """Return the hosts with the logs of one application or of all, regardless of --limit."""
    return [host for host in fleet.members("celery_worker", "celery_beat") if application in (None, fleet.host(host).application)]


def plan(fleet: Fleet, options: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Return for each host the globs of the `units` to read, and the `seconds` to look back."""
    hosts = [fleet.host(host) for host in hosts_of(fleet, options["application"]) if host in fleet.hosts]
    if not hosts:
        raise RefusedError("This run includes no host of the application. Check the inventory and --limit.")
    kinds: Sequence[str] = ALL_SERVICES
    if options.get("worker"):
        service = named(options["worker"], {name for host in hosts for name in host.model.celery_app.files.service_names})
        hosts = [host for host in hosts if service in host.model.celery_app.files.service_names]
        kinds = (service, f"{service}-overlap*")
    seconds = int(since[:-1]) * SECONDS[since[-1]] if (since := options["since"]) else 0
    return {
        host.name: {"units": [f"{host.model.celery_app.files.units}-{kind}.service" for kind in kinds], "seconds": seconds}
        for host in hosts
    }


def run(fleet: Fleet, options: Mapping[str, Any]) -> Report:
    """Return the latest entries. To `follow`, `extra` has each host's arguments for the streaming call of that name."""
    selection, pattern = plan(fleet, options), options["grep"]
    shared = {"count": options["lines"], "pattern": pattern, "follows": options["follow"]}
    results = fleet.call(selection, lambda host: Call("journal", selection[host.name] | shared))
    entries, notes = merged(results, options["lines"])
    if not (read := [host for host, result in results.items() if "entries" in result]):
        raise RefusedError("\n".join(notes))
    follow = {host: {"units": selection[host]["units"], "pattern": pattern, "cursor": results[host]["cursor"]} for host in read}
    extra = {"follow": follow} if options["follow"] else {}
    return Report([*map(document, entries)], formatted(entries, options["format"]), warnings=notes, extra=extra)


def merged(results: Mapping[str, Mapping[str, Any]], count: int) -> tuple[list[Entry], list[str]]:
    """Return the latest entries of all hosts, oldest first, and a note for each host whose log was not read completely."""
    entries = [entry | {"host": host} for host, result in results.items() for entry in result.get("entries", ())]
    notes = []
    for host, result in results.items():
        if "entries" not in result:
            notes.append(f"The log of {host} was not read: {error_of(result)}")
        elif result["partial"]:
            notes.append(f"The search on {host} took too long, and did not reach its oldest entries.")
    return sorted(entries, key=lambda entry: entry["time"])[-count:], notes


def timestamp(seconds: float) -> str:
    """Return a Unix time as ISO 8601 in UTC."""
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def document(entry: Entry) -> dict[str, str]:
    """Return an entry for JSON output."""
    return {"time": timestamp(entry["time"]), "host": entry["host"], "service": entry["service"], "message": entry["message"]}


def formatted(entries: Iterable[Entry], format: str = "table") -> str:
    """Return a line for each entry, as text or as a JSON object. Further lines of an entry are indented."""
    if format == "json":
        return "\n".join(json.dumps(document(entry)) for entry in entries)
    lines = (" ".join(document(entry).values()).expandtabs() for entry in entries)
    return "\n".join(printable(line, keep="\n").replace("\n", "\n  ") for line in lines)
