"""Words the verdict of `celery-platform round-trip --compare`: tasks that worked before a release, and fail or block with it."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from typing import Any

from ..host.systemd_units import UnitError
from .service_state import service_text

#: Tasks that are named.
LISTED = 5


def _describe(task: Mapping[str, Any]) -> str:
    if blocked := task.get("blocked"):
        late = f"{task['errors']} of {task['runs']} runs took over {blocked['after']} s"
        return f"{task['task']} blocks: {late}, and its longest earlier run took {blocked['longest']:.3g} s"
    return f"{task['task']} failed in {task['errors']} of {task['runs']} runs with {task['error']}"


class BrokenTasks(UnitError):
    """The release's services run, but it breaks tasks."""

    def __init__(self, found: Sequence[Mapping[str, Any]], application: str, program: str) -> None:
        """Describe the tasks that the test has `found`. `program` is `celery-stack` with the options for this inventory."""
        self._program, self._option = program, f"--application {application}"
        self._names = [shlex.quote(service_text(one["task"])) for one in found]
        self._blocks = any("blocked" in one for one in found)
        lines = [service_text(_describe(one), 500) for one in found[:LISTED]]
        more = [f"and {len(found) - LISTED} more tasks"] if len(found) > LISTED else []
        super().__init__("\n  ".join(["These tasks worked before this release, and now mostly fail or block:", *lines, *more]))

    def report(self, rolled_back: bool) -> str:
        """Return the message with the next commands."""
        letters = f"{self._program} dead-letters"
        selections = [f"--task {name} " for name in self._names] if len(self._names) <= LISTED else [""]
        lines = [
            str(self),
            "Rolled this host back to the previous revision." if rolled_back else "This host keeps the new release.",
            *(["Blocked runs continue until they end or reach their time limit."] if self._blocks else []),
            f"Show the errors: {letters} groups --since 1h {self._option}",
            *([] if rolled_back else [f"Roll back: {self._program} rollback {self._option}"]),
            *(f"Replay the failed tasks: {letters} replay --all {selection}--since 1h {self._option}" for selection in selections),
            "If an outside service failed at the moment of the switch, deploy again when the tasks succeed. If the change is intended, "
            "deploy once with --extra-vars celery_app_deploy_broken_tasks=ignore.",
        ]
        return "\n".join(lines)
