"""Action plugin `_session`: write the command line that opens a terminal session on a host, for `celery-stack` to run."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail
from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.direct.route import UnsupportedError, terminal_command


class ActionModule(ActionBase):
    """plugins/modules/_session.py documents the options."""

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Write the file."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        try:
            command = terminal_command(self._connection, [*map(str, self._task.args["argv"])])
        except UnsupportedError as error:
            raise AnsibleActionFail(str(error)) from None
        Path(self._task.args["dest"]).write_text(json.dumps(command))
        return result | {"changed": False}
