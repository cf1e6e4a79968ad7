#!/usr/bin/python
"""Ansible module `registered_tasks`: list the tasks of a deployed application."""

from __future__ import annotations

DOCUMENTATION = r"""
module: registered_tasks
short_description: List the tasks that a deployed application registers (internal)
description: Imports the application in its active release. Changes nothing.
options:
  application: {description: The name of the deployed application., type: str, required: true}
author: Celery Platform
"""

RETURN = r"""
tasks:
  description: The task names without Celery's built-in tasks, or null if the application cannot be imported.
  returned: always
  type: list
  elements: str
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.releases.application_script import ScriptError, describe


def main() -> None:
    """Run the module."""
    module = AnsibleModule({"application": {"type": "str", "required": True}}, supports_check_mode=True)
    try:
        names = describe(module, module.params["application"], "current", "code")["tasks"]
    except ScriptError:
        module.exit_json(changed=False, tasks=None)
    module.exit_json(changed=False, tasks=[name for name in names if not name.startswith("celery.")])


if __name__ == "__main__":
    main()
