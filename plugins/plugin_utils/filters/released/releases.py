"""The released filters around operations/releases.py and operations/rollback.py."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ...operations import rollback
from ...operations.releases import Release, release_states, release_table
from ...values import commands

#: Released names.
PREVIOUS, OUTPUT_LINES, commands_report = rollback.PREVIOUS, commands.OUTPUT_LINES, commands.commands_report


def rollback_target(kept: Sequence[Sequence[Release]]) -> str:
    """Return the id of the default rollback target, or "previous" if the histories offer none."""
    return rollback.default_target(kept)


def rollback_plan(hosts: Sequence[str], hostvars: Mapping[str, Mapping[str, Any]], variable: str, to: str = "") -> dict[str, Any]:
    """Decide one rollback for hosts that have each registered the result of `celery_releases` in `variable`."""
    return rollback.decide({host: hostvars[host][variable] for host in hosts}, to)


class FilterModule:
    """The filters of this file."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        functions = commands_report, release_states, release_table, rollback_plan, rollback_target
        return {function.__name__: function for function in functions}
