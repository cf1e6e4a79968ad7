"""Action plugin `celery_build`: upload the archive and uv for the module of the same name. ansible.builtin.copy would run more modules."""

from __future__ import annotations

import gzip
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleConnectionFailure, AnsibleError
from ansible.plugins.action import normal
from ansible_collections.celery_platform.stack.plugins.plugin_utils import controller_uv
from ansible_collections.celery_platform.stack.plugins.plugin_utils.direct.action import AgentAction


class ActionModule(AgentAction, normal.ActionModule):
    """Run `celery_build`."""

    _uv: Path | None = None

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Copy `src` to the task's private temporary directory, which Ansible removes afterwards."""
        arguments = self._task.args
        if arguments.get("src") and not self._task.check_mode:
            directory = self._make_tmp_path()
            archive = self._transfer_file(arguments["src"], self._connection._shell.join_path(directory, "release.tar.gz"))
            self._fixup_perms2([directory, archive], execute=False)
            arguments["src"] = archive
            # An asynchronous module could not ask for the upload.
            if arguments.get("uv") == "auto" and not self._task.async_val and (found := controller_uv.find()):
                self._uv, description = found
                arguments["controller_uv"] = description | arguments.get("controller_uv", {})
        return dict(super().run(tmp, task_vars))

    def _execute_module(self, *arguments: Any, **options: Any) -> dict[str, Any]:
        """Run the module. If it asks for uv, upload that and run it again."""
        first: dict[str, Any] = super()._execute_module(*arguments, **options)
        if not (self._uv and first.get("needs_uv")):
            return first
        warnings = list(first.get("warnings", []))
        try:
            self._task.args["controller_uv"]["upload"] = self._upload(self._uv)
        except AnsibleConnectionFailure:
            raise
        except (AnsibleError, OSError) as error:
            warnings.append(f"Building with pip, because uv could not be uploaded: {error}")
            del self._task.args["controller_uv"]
        result: dict[str, Any] = super()._execute_module(*arguments, **options)
        return result | {"warnings": [*warnings, *result.get("warnings", [])]}

    def _upload(self, executable: Path) -> str:
        shell = self._connection._shell
        path = shell.join_path(shell.tmpdir, "uv.gz")
        # The fastest level already halves the size.
        self._transfer_data(path, gzip.compress(executable.read_bytes(), compresslevel=1))
        self._fixup_perms2([shell.tmpdir, path], execute=False)
        return str(path)
