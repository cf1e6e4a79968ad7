"""Action plugin `_facts`: read a host's facts without changing the facts that other plays see."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.action.check_inventory import texts_in, used_variables
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories.hostvars import assigned_hosts
from ansible_collections.celery_platform.stack.plugins.plugin_utils.model.inputs import FACTS
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import run_state

SUBSETS = ["!all", "!min", "distribution", "dns", "env", "hardware", "network", "platform", "python", "virtual"]
#: The facts that the roles read.
USED = re.compile(
    r"all_ipv[46]_addresses|architecture|distribution\w*|dns|kernel|machine_id|memtotal_mb|python(_version)?|virtualization_(role|type)"
)


def _ansible_names(variables: Mapping[str, Any]) -> set[str]:
    """Return the words of the form `ansible_*` in the templates of the collection's settings, without that prefix."""
    templates = (text for text in texts_in(used_variables(variables)) if re.search("{[{%]", text))
    return {name for text in templates for name in re.findall(r"\bansible_(\w*)", text)}


class ActionModule(ActionBase):
    """plugins/modules/_facts.py documents the options."""

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Return the facts that the roles read."""
        result: dict[str, Any] = super().run(tmp, task_vars) | {"changed": False}
        _, arguments = self.validate_argument_spec({"reuse": {"type": "bool", "default": False}})
        variables = task_vars or {}
        # The action decides whether to read the facts again, because skipping the task with `when` would overwrite the registered facts.
        known = variables.get(FACTS, {}).get("facts", {})
        if (known and arguments["reuse"]) or self._templar.template(variables.get("check_settings_without_hosts", False)):
            return result | {"facts": known}

        answer = self._execute_module("ansible.builtin.setup", {"gather_subset": SUBSETS}, task_vars=variables)
        self._remove_tmp_path(self._connection._shell.tmpdir)
        if answer.get("failed"):
            return result | dict(answer)
        found = answer["ansible_facts"]
        facts = {name.removeprefix("ansible_"): value for name, value in found.items() if name.startswith("ansible_")}
        # Publish the interpreter's fact, as Ansible does after any module, so that the interpreter is discovered only once.
        published = {name: value for name, value in found.items() if name.startswith("discovered_interpreter")}
        # Publish the facts if a setting may read one of them. The empty name stands for a computed name, as in 'ansible_' ~ interface,
        # which could be any fact.
        if self._named_by_settings(variables) & {"", "facts", *facts}:
            kept = variables.get("ansible_facts", {})
            # A fact cache may still describe the machine that this host has replaced.
            if "machine_id" in kept and kept["machine_id"] != facts.get("machine_id"):
                kept = {}
            published |= {f"ansible_{name}": value for name, value in facts.items() if name not in kept}
        return result | {"ansible_facts": published, "facts": {name: value for name, value in facts.items() if USED.fullmatch(name)}}

    @staticmethod
    def _named_by_settings(variables: Mapping[str, Any]) -> set[str]:
        """Return the facts that the settings may read. The settings of one host can read the facts of another."""

        def search() -> list[str]:
            hosts = assigned_hosts(variables["groups"])
            return sorted({name for host in hosts for name in _ansible_names(variables["hostvars"].raw_get(host))})

        # Outside a role, also search the task's own variables: they include those of the user's import, and no role defaults.
        of_import = set() if "role_name" in variables else _ansible_names(variables)
        return {*run_state.shared("named-facts", search), *of_import}
