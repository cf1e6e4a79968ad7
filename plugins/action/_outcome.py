"""Action plugin `_outcome`: add what no module reports to the plan or the summary of a deploy."""

from __future__ import annotations

import os
from typing import Any

from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import outcome, recording, run_notes
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run.effects import Effect

#: Set by `celery-stack deploy`, which shows the whole status after the playbook.
STATUS_FOLLOWS = "CELERY_STACK_STATUS_FOLLOWS"


class ActionModule(ActionBase):
    """plugins/modules/_outcome.py documents the options."""

    _requires_connection = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Write the notes."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        result["changed"] = False
        if not recording.counts(self._task):
            return result
        host, options = (task_vars or {})["inventory_hostname"], self._task.args
        recording.note_effects(host, [Effect("run", str(command)) for command in options.get("commands", [])])
        outcome.note_new_host(host, options.get("new", {}))
        for kind in (run_notes.BATCH, run_notes.HEALTH, run_notes.END):
            if kind in options:
                run_notes.add(host, kind, options[kind])
        return result | {"needs_health": not (recording.is_dry() or os.environ.get(STATUS_FOLLOWS))}
