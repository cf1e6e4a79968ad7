"""Action plugin `celery_build`: upload the archive for the module of the same name. ansible.builtin.copy would run two more modules."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import normal


class ActionModule(normal.ActionModule):
    """Run `celery_build`."""

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Copy `src` to the task's private temporary directory, which Ansible removes afterwards."""
        if self._task.args.get("src") and not self._task.check_mode:
            directory = self._make_tmp_path()
            archive = self._transfer_file(self._task.args["src"], self._connection._shell.join_path(directory, "release.tar.gz"))
            self._fixup_perms2([directory, archive], execute=False)
            self._task.args["src"] = archive
        return dict(super().run(tmp, task_vars))
