"""The table of releases that `releases` and `rollback` show."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ...module_utils.host.text import printable, table
from ..paths import shown_source

#: An entry of the list that the module `celery_releases` returns.
Release = Mapping[str, Any]
#: Characters of a host's text that are shown.
LONGEST_CELL = 100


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
        "SOURCE": [shown_source(printable(release["source"])) for release in releases],
    }
    optional = {
        "COMMIT": [release.get("commit", "") for release in releases],
        "BACK": [str(release.get("steps_back") or "") for release in releases],
        "HISTORY (UTC)": [_history(release) for release in releases],
    }
    columns |= {title: cells for title, cells in optional.items() if any(cells)}
    rows = ([printable(cell, LONGEST_CELL) for cell in row] for row in zip(*columns.values(), strict=True))
    return table([list(columns), *rows], gap=" ")


def release_states(releases: Sequence[Release]) -> list[list[Any]]:
    """Return the parts of a host's listing that are equal on hosts with the same history. Times and Python versions are not."""
    return sorted([release["id"], release["state"], release["steps_back"], release["outcome"]] for release in releases)
