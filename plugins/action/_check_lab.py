"""Action plugin `_check_lab`: stop a run that confuses lab hosts and real hosts. Runs on the controller."""

from __future__ import annotations

from typing import Any

from ansible.errors import AnsibleError
from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.direct.lab import lab_of
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories import inventory_layout


class ActionModule(ActionBase):
    """plugins/modules/_check_lab.py documents the options."""

    _requires_connection = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Check all hosts of the inventory."""
        result: dict[str, Any] = super().run(tmp, task_vars) | {"changed": False}
        variables = task_vars or {}
        lab = lab_of(variables["groups"], variables["ansible_inventory_sources"], variables["hostvars"].raw_get, self._loader)
        try:
            if self._task.args.get("starting"):
                lab.check_start(inventory_layout.environment(variables))
            else:
                lab.check()
        except AnsibleError as error:
            return result | {"failed": True, "msg": error.message}
        return result | {"hosts": lab.hosts}
