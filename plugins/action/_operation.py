"""Action plugin `_operation`: validate an operation's options, and call one of its pure functions."""

from __future__ import annotations

import importlib
from typing import Any

from ansible.plugins.action import ActionBase
from ansible.utils.vars import load_extra_vars
from ansible_collections.celery_platform.stack.plugins.plugin_utils import operations
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.options import SPLIT_OPTION, Kind, Operation, RefusedError
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.registry import OPERATIONS
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import run_record
from ansible_collections.celery_platform.stack.plugins.plugin_utils.variable_names import all_options

DECLARED = {option.variable for operation in OPERATIONS.values() for option in operation.options}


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
            options = self._options(OPERATIONS[arguments["name"]], variables) if "name" in arguments else {}
            if "call" not in arguments:
                return result | {"options": options}
            module, _, name = arguments["call"].partition(".")
            function = getattr(importlib.import_module(f"{operations.__name__}.{module}"), name)
            operator = {"user": run_record.user(variables)} if "user" in (function.__kwdefaults__ or {}) else {}
            by_host = {keyword: _by_host(variable, variables) for keyword, variable in arguments.get("by_host", {}).items()}
            answer = dict(function(options, **arguments.get("facts", {}), **by_host, **operator))
            for warning in answer.pop("warnings", ()):
                self._display.warning(warning)
            return result | {"options": options} | answer
        except RefusedError as error:
            return result | {"failed": True, "msg": str(error)}

    def _options(self, operation: Operation, variables: dict[str, Any]) -> dict[str, Any]:
        extra = load_extra_vars(self._loader)
        # Ansible splits -e name=value at spaces, and puts the remaining words into _raw_params.
        if "_raw_params" in extra and any(option.variable in extra for option in operation.options):
            raise RefusedError(SPLIT_OPTION)
        unknown = extra.keys() - DECLARED
        # Reading the roles' argument specs is slow, so it comes last.
        if any(operation.misspelled(unknown)) and (misspelled := list(operation.misspelled(unknown - all_options().keys()))):
            raise RefusedError("\n".join([*misspelled, "Nothing was changed."]))
        given = [option for option in operation.options if option.variable in variables]
        values = {option.variable: self._templar.template(variables[option.variable]) for option in given}
        names_application = any(option.kind is Kind.APPLICATION and values[option.variable] for option in given)
        applications = self._templar.resolve_variable_expression("__site.applications") if names_application else []
        return operation.validated(values, [application["name"] for application in applications])
