"""Action plugin `_outcome`: add what no module reports to the plan or the summary of a deploy."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import outcome, recording, run_notes
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run.effects import Effect


class ActionModule(ActionBase):
    """plugins/modules/_outcome.py documents the options."""

    _requires_connection = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Write the notes."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        host, options = (task_vars or {})["inventory_hostname"], self._task.args
        if recording.counts(self._task):
            recording.note_effects(host, [Effect("run", str(command)) for command in options.get("commands", [])])
            run_notes.add(host, run_notes.GAP, *outcome.gaps_of(options.get("missing", {})))
            if options.get("end"):
                run_notes.add(host, run_notes.END, True)
        return result | {"changed": False}
