"""Filters for deploys, `make releases` and `make rollback`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

#: An entry of the list that the module `celery_releases` returns.
Release = Mapping[str, Any]

PREVIOUS = "previous"
#: The lines of a failed command's output that are shown.
OUTPUT_LINES = 40


def _printable(text: str, limit: int = 100) -> str:
    """Shorten a text from a host, and replace its control characters."""
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text[:limit])


def _history(release: Release) -> str:
    if "ran" not in release:
        return ""
    if release["outcome"] == "unknown":
        return "not recorded"
    if release["ran"]:
        start = f"started {release['started']}" if release["started"] else "ran"
    else:
        start = "not started yet" if release["state"] == "current" else "never ran"
    return f"{start}; {release['outcome']} {release['outcome_time']}" if release["outcome"] else start


def release_table(releases: Sequence[Release]) -> str:
    """Return the releases that the module `celery_releases` lists, as a table. History columns without values are omitted."""
    columns = {
        "RELEASE": [release["name"] for release in releases],
        "BUILT (UTC)": [release["built"] for release in releases],
        "STATE   ": [release["state"] for release in releases],
        "SOURCE": [release["source"] for release in releases],
    }
    optional = {
        "COMMIT": [release.get("commit", "") for release in releases],
        "BACK": [str(release.get("steps_back") or "") for release in releases],
        "HISTORY (UTC)": [_history(release) for release in releases],
    }
    columns |= {title: cells for title, cells in optional.items() if any(cells)}
    table = [[title, *map(_printable, cells)] for title, cells in columns.items()]
    padded = [[cell.ljust(max(map(len, column))) for cell in column] for column in table]
    return "\n".join(" ".join(row).rstrip() for row in zip(*padded, strict=True))


def release_states(releases: Sequence[Release]) -> list[list[Any]]:
    """Return the parts of a host's listing that are equal on hosts with the same history. Times and Python versions are not."""
    return sorted([release["id"], release["state"], release["steps_back"], release["outcome"]] for release in releases)


def _deployed(release: Release) -> str:
    return str(release.get("deployed") or release["built"])


def _current(releases: Iterable[Release]) -> Release | None:
    return next((release for release in releases if release["state"] == "current"), None)


def rollback_target(kept: Sequence[Sequence[Release]]) -> str:
    """Return the id of the default rollback target, or "previous" if the histories offer none.

    If the hosts run different releases, a deploy did not finish, and the target is the release that was deployed first. Otherwise it is
    the latest earlier release that no host has rejected.

    Args:
        kept: the releases of each host, as `celery_releases` returns them.
    """
    running = [release for release in map(_current, kept) if release]
    if len({release["id"] for release in running}) > 1:
        return str(min(running, key=_deployed)["id"])
    everywhere = [release for releases in kept for release in releases]
    # A build can fail for reasons of one host, which say nothing about the release.
    harmless = (None, "", "unknown", "failed to build")
    rejected = {one["name"] for one in everywhere if one.get("outcome") not in harmless and not one["steps_back"]}
    stacks = [[release for release in releases if release.get("steps_back") and release["name"] not in rejected] for releases in kept]
    tops = [min(stack, key=lambda release: release["steps_back"]) for stack in stacks if stack]
    return str(max(tops, key=_deployed)["id"]) if tops else PREVIOUS


def _find(releases: Sequence[Release], wanted: str, prefer_current: bool) -> Release | None:
    """Return a release by name or id. A host has several releases with one id after its Python was upgraded."""
    matches = [release for release in releases if wanted in (release["name"], release["id"])]
    return min(matches, key=lambda one: ((one["state"] == "current") != prefer_current, one["steps_back"] or len(releases)), default=None)


def rollback_plan(hosts: Sequence[str], hostvars: Mapping[str, Mapping[str, Any]], variable: str, to: str = "") -> dict[str, Any]:
    """Decide one rollback for all hosts of an application.

    Args:
        hosts: the hosts that take part, in order.
        hostvars: Ansible's variables of each host.
        variable: the variable in which each host has registered the result of `celery_releases`.
        to: the name or id of the release that the operator chose; empty or "previous" for the default.

    Returns:
        `releases`: the release to choose, by host; empty if there is no default target.
        `direction`: "back" or "forward".
        `resumed`: whether this completes an earlier rollback.
        `command_host`: the host that runs the rollback commands; empty if they must not run.
        `commands_done`: whether an earlier rollback has run them.
    """
    listings = {host: hostvars[host][variable] for host in hosts}
    kept = {host: listing["releases"] for host, listing in listings.items()}
    # A failure still counts after its build was pruned.
    recorded = [[*listing["releases"], *listing["removed"]] for listing in listings.values()]
    running = {host: release for host, releases in kept.items() if (release := _current(releases))}
    unfinished = {host: listings[host]["rollback"] for host in running if listings[host]["rollback"]}
    to = "" if to == PREVIOUS else to
    # A rollback that no host has carried out, for example because its target failed to start, does not decide the target.
    arrived = [host for host, rollback in unfinished.items() if rollback["target"] == running[host]["name"]]
    resumed = next((host for host in arrived if to in ("", running[host]["name"], running[host]["id"])), None)
    wanted = running[resumed]["id"] if resumed else to or rollback_target(recorded)
    agree = len({release["id"] for release in running.values()}) == 1
    targets = {host: _find(releases, wanted, bool(resumed or to or not agree)) for host, releases in kept.items()}
    moving = {host: target for host, target in targets.items() if target and host in running and target["state"] != "current"}

    def is_older(target: Release, current: Release) -> bool:
        may_have_run = target["ran"] or target["outcome"] == "unknown"
        return bool(target["steps_back"] or (may_have_run and _deployed(target) < _deployed(current)))

    def was_undone(current: Release) -> bool:
        if any(not rollback["forward"] and rollback["origin"] == current["name"] for rollback in unfinished.values()):
            return True
        same = [release for releases in recorded for release in releases if release["id"] == current["id"]]
        return any(release["outcome"] == "rolled back" and release["outcome_time"] >= _deployed(current) for release in same)

    if resumed:
        back = not unfinished[resumed]["forward"]
    else:
        back = not to or not running or any(is_older(target, running[host]) for host, target in moving.items())
    first = next(iter(moving), "") if back else ""
    done = bool(first) and (bool(resumed) or was_undone(running[first]))
    return {
        "releases": {} if wanted == PREVIOUS else {host: target["name"] if target else wanted for host, target in targets.items()},
        "direction": "back" if back else "forward",
        "resumed": bool(resumed),
        "command_host": "" if done else first,
        "commands_done": done,
    }


def commands_report(results: Sequence[Mapping[str, Any]], kind: str) -> str:
    """Describe which of the application's commands have run, and the one that failed; empty if none has run.

    Args:
        results: the registered results of the loop over the commands.
        kind: "deploy" or "rollback".
    """
    attempted = [result for result in results if not result.get("skipped")]
    succeeded = [f"    {_printable(str(result['item']), 200)}" for result in attempted if not result.get("failed")]
    lines = []
    for result in (result for result in attempted if result.get("failed")):
        output = f"{result.get('stdout') or ''}\n{result.get('stderr') or ''}".strip() or str(result.get("msg", ""))
        lines += [f"A {kind} command failed with exit status {result.get('rc', 'unknown')}: {_printable(str(result['item']), 200)}"]
        lines += [_printable(line.expandtabs(), 500) for line in output.splitlines()[-OUTPUT_LINES:]]
        lines += ["The services were not switched, and no later command was run."]
    if succeeded:
        lines += [f"These {kind} commands had already run, and their changes were not reverted:", *succeeded]
    return "\n".join(lines)


class FilterModule:
    """The filters of this file."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        functions = commands_report, release_states, release_table, rollback_plan, rollback_target
        return {function.__name__: function for function in functions}
