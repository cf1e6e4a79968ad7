"""Filters for `make releases` and `make rollback`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any


def _printable(text: str) -> str:
    """Return at most 100 characters of a text from a host, with control characters replaced."""
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text[:100])


def release_table(releases: Sequence[Mapping[str, str]]) -> str:
    """Return the releases that the module `celery_releases` lists, as a table."""
    width = max([7, *(len(release["name"]) for release in releases)])
    rows = [f"{'RELEASE':<{width}} {'BUILT (UTC)':<19} {'STATE':<8} SOURCE"]
    rows += [f"{one['name']:<{width}} {one['built']:<19} {one['state']:<8} {_printable(one['source'])}".rstrip() for one in releases]
    return "\n".join(rows)


def rollback_target(kept: Sequence[Sequence[Mapping[str, str]]]) -> str:
    """Return the release to roll back to by default: the previous one, or the oldest running one if the hosts differ.

    Args:
        kept: the releases of each host, as `celery_releases` returns them.
    """
    current = {release["id"]: release for releases in kept for release in releases if release["state"] == "current"}
    return min(current.values(), key=lambda release: release["built"])["id"] if len(current) > 1 else "previous"


class FilterModule:
    """The filters of this file."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        return {"release_table": release_table, "rollback_target": rollback_target}
