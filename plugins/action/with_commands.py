"""Action plugin `with_commands`: run a module, and adapt the commands in its messages to the installation (meta/runtime.yml)."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import normal
from ansible_collections.celery_platform.stack.plugins.plugin_utils.commands import adapted


class ActionModule(normal.ActionModule):
    """Run the task's module."""

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Return the module's result."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        return result | ({"msg": adapted(result["msg"])} if isinstance(result.get("msg"), str) else {})
