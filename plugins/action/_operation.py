"""Action plugin `_operation`: validate an operation's options, and call one of its pure functions."""

from __future__ import annotations

import importlib
from typing import Any

from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils import operations
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.given import options_of
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.options import RefusedError
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.registry import OPERATIONS


def _by_host(name: str, variables: dict[str, Any]) -> dict[str, Any]:
    """Return a variable of each host of the play or the deployment that has it."""
    hosts = dict.fromkeys([*variables["ansible_play_hosts_all"], *variables["groups"].get("celery_platform", ())])
    return {host: own[name] for host in hosts if name in (own := variables["hostvars"][host])}


class ActionModule(ActionBase):
    """plugins/modules/_operation.py documents the options."""

    _requires_connection = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Return the options, and the function's result."""
        result: dict[str, Any] = super().run(tmp, task_vars) | {"changed": False}
        variables, arguments = task_vars or {}, self._task.args
        try:
            options = options_of(OPERATIONS[arguments["name"]], self._loader, variables) if "name" in arguments else {}
            if "call" not in arguments:
                return result | {"options": options}
            module, _, name = arguments["call"].partition(".")
            function = getattr(importlib.import_module(f"{operations.__name__}.{module}"), name)
            by_host = {keyword: _by_host(variable, variables) for keyword, variable in arguments.get("by_host", {}).items()}
            answer = dict(function(options, **arguments.get("facts", {}), **by_host))
            for warning in answer.pop("warnings", ()):
                self._display.warning(warning)
            return result | {"options": options} | answer
        except RefusedError as error:
            return result | {"failed": True, "msg": str(error)}
