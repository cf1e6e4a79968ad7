"""Action plugin `_scenario`: derive the lab of a team's Molecule scenario from an environment. Runs on the controller."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleError
from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils import paths
from ansible_collections.celery_platform.stack.plugins.plugin_utils.scenario.derivation import Scenario


class ActionModule(ActionBase):
    """plugins/modules/_scenario.py documents the options."""

    _requires_connection = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Check the options of a new scenario, or write the lab's inventory."""
        result: dict[str, Any] = super().run(tmp, task_vars) | {"changed": False}
        arguments, project = self._task.args, paths.user_directory()
        scenario = Scenario(project / "molecule" / arguments["name"], project / arguments["inventory"], project / arguments["playbook"])
        try:
            if arguments.get("new"):
                result |= self._plan(scenario, project)
            elif not self._task.check_mode:
                result["changed"] = scenario.write()
            return result | {"remarks": [*scenario.remarks()]}
        except (AnsibleError, OSError) as error:
            return result | {"failed": True, "msg": str(error)}

    def _plan(self, scenario: Scenario, project: Path) -> dict[str, Any]:
        name, source = self._task.args["name"], self._task.args.get("source")
        if not paths.INSTALLED:
            raise AnsibleError("A scenario needs the installed command or collection, not a clone. See docs/how-to/installation.md.")
        if not re.fullmatch(r"\w[\w-]*", name, re.ASCII):
            raise AnsibleError("--name may contain only letters, digits, hyphens and underscores.")
        if not (project / "ansible.cfg").is_file():
            raise AnsibleError(f"{project} has no ansible.cfg. Create one, which may be empty, so that relative paths start there.")
        if (scenario.directory / "molecule.yml").exists():
            raise AnsibleError(f"{paths.shown(scenario.directory)} exists and was not changed. Remove it, or choose another --name.")
        if source and not os.path.exists(source):
            raise AnsibleError(f"--source {source} does not exist.")
        if not scenario.playbook.is_file():
            if scenario.playbook != project / "site.yml":
                raise AnsibleError(f"--playbook {scenario.playbook} does not exist.")
            scenario.playbook = scenario.directory / "converge.yml"
        scenario.overrides = {"celery_app_source": os.path.relpath(source, project)} if source else {}
        places = {"inventory": os.path.relpath(scenario.source, project), "playbook": os.path.relpath(scenario.playbook, project)}
        return places | {"project": str(project), "directory": str(scenario.directory), "overrides": scenario.overrides}
