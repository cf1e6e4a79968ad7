"""Filters for deploys, `make releases` and `make rollback`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ...module_utils.host.text import printable
from ..operations import rollback
from ..operations.releases import Release, release_states, release_table

#: The lines of a failed command's output that are shown.
OUTPUT_LINES = 40
#: A released name.
PREVIOUS = rollback.PREVIOUS


def rollback_target(kept: Sequence[Sequence[Release]]) -> str:
    """Return the id of the default rollback target, or "previous" if the histories offer none."""
    return rollback.default_target(kept)


def rollback_plan(hosts: Sequence[str], hostvars: Mapping[str, Mapping[str, Any]], variable: str, to: str = "") -> dict[str, Any]:
    """Decide one rollback for hosts that have each registered the result of `celery_releases` in `variable`."""
    return rollback.decide({host: hostvars[host][variable] for host in hosts}, to)


def commands_report(results: Sequence[Mapping[str, Any]], kind: str) -> str:
    """Describe which of the application's commands have run, and the one that failed; empty if none has run.

    Args:
        results: the registered results of the loop over the commands.
        kind: "deploy" or "rollback".
    """
    attempted = [result for result in results if not result.get("skipped")]
    succeeded = [f"    {printable(str(result['item']), 200)}" for result in attempted if not result.get("failed")]
    lines = []
    for result in (result for result in attempted if result.get("failed")):
        output = f"{result.get('stdout') or ''}\n{result.get('stderr') or ''}".strip() or str(result.get("msg", ""))
        lines += [f"A {kind} command failed with exit status {result.get('rc', 'unknown')}: {printable(str(result['item']), 200)}"]
        lines += [printable(line.expandtabs(), 500) for line in output.splitlines()[-OUTPUT_LINES:]]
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
