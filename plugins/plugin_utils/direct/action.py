"""The base class of actions that run the collection's modules through the agent, instead of packing and sending each of them.

Ansible still prepares the arguments and parses the result. Only the two steps between those are replaced, and only where the agent fits.
"""

from __future__ import annotations

import importlib.util
import json
import os
from contextlib import closing
from typing import Any

from ansible import constants
from ansible.errors import AnsibleConnectionFailure, AnsibleError
from ansible.executor import module_common
from ansible.executor.interpreter_discovery import InterpreterDiscoveryRequiredError
from ansible.module_utils.common.json import Direction, get_module_encoder
from ansible.module_utils.parsing.convert_bool import boolean
from ansible.plugins.action import ActionBase

from ...module_utils.remote.agent import PROFILE
from .. import ansible_patches, remote_shell
from ..paths import COLLECTION
from .relay import Client, Relay
from .route import UnsupportedError, route_to

#: Since ansible-core 2.22, a module is given the secrets among its arguments, to mask them in the host's log.
_SECRETS = importlib.util.find_spec("ansible.module_utils.secrets") and importlib.import_module("ansible.module_utils.secrets")


class AgentAction(ActionBase):
    """An action whose `_execute_module` prefers the agent. CELERY_PLATFORM_AGENT=no turns that off."""

    # The state has mangled names, so that it cannot replace a subclass's methods.
    __client: Client | None = None

    def _execute_module(self, module_name: str | None = None, module_args: Any = None, **options: Any) -> Any:
        self.__module = self._shared_loader_obj.module_loader.find_plugin_with_context(
            module_name or self._task.action, collection_list=self._task.collections
        )
        if not (self._fits_agent() and (client := self._connect(options.get("task_vars") or {}))):
            return super()._execute_module(module_name, module_args, **options)
        with closing(client):
            self.__client = client
            try:
                return super()._execute_module(module_name, module_args, **options)
            finally:
                self.__client = None

    def _fits_agent(self) -> bool:
        task = self._task
        return (
            ansible_patches.are_allowed()
            and boolean(os.environ.get("CELERY_PLATFORM_AGENT") or True)
            and (self.__module.resolved_fqcn or "").startswith(f"{COLLECTION}.")
            # A plugin that derives from ssh may reach the host in another way.
            and self._connection.ansible_name == "ansible.builtin.ssh"
            and not (task.delegate_to or task.async_val or self._compute_environment_string() or constants.DEFAULT_KEEP_REMOTE_FILES)
        )

    def _connect(self, variables: dict[str, Any]) -> Client | None:
        """Return a client of the host's session; None if Ansible must run the module. Raises Ansible's errors for a failed login."""
        try:
            # Ansible discovers the interpreter with the host's first module.
            self.__shebang, python = module_common._get_shebang("/usr/bin/python", variables, self._templar)
            route = route_to(self._connection, python)
        except (InterpreterDiscoveryRequiredError, UnsupportedError):
            return None
        become = [self.get_become_option(f"become_{name}") for name in ("user", "exe", "flags")]
        relay = Relay((variables.get("inventory_hostname"), route.ssh, python, become))
        if relay.is_unusable:
            return None
        if client := relay.connect():
            return client
        # Ansible logs in first, so that its retries and its errors apply, and a wrong password is tried only once.
        if remote_shell.run(self, "true")["rc"]:
            return None
        return relay.start(route)

    def _is_pipelining_enabled(self, *arguments: Any, **options: Any) -> bool:
        return bool(self.__client or super()._is_pipelining_enabled(*arguments, **options))

    def _configure_module(self, module_name: str, module_args: Any, task_vars: Any) -> Any:
        if not self.__client:
            return super()._configure_module(module_name, module_args, task_vars)
        try:
            arguments = json.dumps({"ANSIBLE_MODULE_ARGS": module_args}, cls=get_module_encoder(PROFILE, Direction.CONTROLLER_TO_MODULE))
        except TypeError as error:
            raise AnsibleError(f"Failed to serialize arguments for the {module_name!r} module.") from error
        built = module_common._BuiltModule(
            b_module_data=arguments.encode(), module_style="new", shebang=self.__shebang, serialization_profile=PROFILE
        )
        return built, self.__module.plugin_resolved_path

    def _low_level_execute_command(self, cmd: str, sudoable: bool = True, in_data: bytes | None = None, **options: Any) -> Any:
        if not (self.__client and in_data):
            return super()._low_level_execute_command(cmd, sudoable, in_data, **options)
        request: dict[str, Any] = {"json_params": in_data.decode()}
        if _SECRETS:
            request["secrets"] = sorted(_SECRETS._secret_masker.secrets_in_json(request["json_params"]))
        self._display.vvv("Running the module through the agent", host=self._connection.host)
        result = self.__client.run(self.__module.resolved_fqcn.rpartition(".")[2], request)
        if result.get("unreachable"):
            raise AnsibleConnectionFailure(f"The connection was lost, so the outcome of this task is unknown: {result['msg']}")
        return dict(result) if "stdout" in result else {"rc": 1, "stdout": json.dumps(result), "stderr": ""}
