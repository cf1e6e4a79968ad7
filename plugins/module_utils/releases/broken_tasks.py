"""Words the verdict of `celery-platform round-trip --compare`: tasks that worked before a release, and fail with it."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from typing import Any

from ..host.systemd_units import UnitError
from .service_state import service_text

#: Tasks that are named.
LISTED = 5


def without_comparison(command: Sequence[str]) -> list[str]:
    """Return the command that only runs the test task."""
    return [word for word in command if not word.startswith(("--compare=", "--watch="))]


def watch_of(command: Sequence[str]) -> int:
    """Return the seconds for which a command watches the tasks."""
    return sum(int(word.removeprefix("--watch=")) for word in command if word.startswith("--watch="))


class BrokenTasks(UnitError):
    """The release's services run, but it breaks tasks."""

    def __init__(self, found: Sequence[Mapping[str, Any]], command: Sequence[str], application: str, program: str) -> None:
        """Describe the answer `found` of a `command`. `program` is `celery-stack` with the options for this inventory."""
        #: A task whose process dies uses up its attempts at once, and delays all other tasks.
        self.rolls_back = watch_of(command) > 0 or any(one["error"] == "WorkerLostError" for one in found)
        self._program, self._option = program, f"--application {application}"
        self._names = [shlex.quote(service_text(one["task"])) for one in found[:LISTED]]
        lines = [service_text(f"{one['task']} failed in {one['errors']} of {one['runs']} runs with {one['error']}", 500) for one in found]
        more = [f"and {len(found) - LISTED} more tasks"] if len(found) > LISTED else []
        super().__init__("\n  ".join(["These tasks mostly succeeded before this release, and now mostly fail:", *lines[:LISTED], *more]))

    def report(self, restored: str = "") -> str:
        """Return the message with the next commands. `restored` is the release to which this host has rolled back, if it has."""
        letters = f"{self._program} dead-letters"
        state = "Rolled this host back to the previous revision." if restored else "This host keeps the new release."
        # Without a target, the command would go one release further back if no other host has switched.
        rollback, target = ("Roll back any hosts that switched earlier", f" --to {restored}") if restored else ("Roll back", "")
        lines = [
            f"{self}\n{state} No further host was switched.",
            f"Show the errors: {letters} groups --since 1h {self._option}",
            f"{rollback}: {self._program} rollback{target} {self._option}",
            *(f"Then replay: {letters} replay --all --task {name} --since 1h {self._option}" for name in self._names),
            "If an outside service failed at the moment of the switch, deploy again when the tasks succeed.",
        ]
        return "\n".join(lines)
