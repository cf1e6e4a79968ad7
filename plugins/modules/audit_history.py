#!/usr/bin/python
"""Ansible module `audit_history`: read a host's audit log."""

from __future__ import annotations

DOCUMENTATION = r"""
module: audit_history
short_description: Read the latest runs from a host's audit log (internal)
description: The run that holds the deploy lock is included. The module changes nothing.
options:
  count: {description: The largest number of runs to return., type: int, default: 50}
  directory: {description: The directory of the lock and the log., type: path, default: /var/lib/celery-platform-lock}
author: Celery Platform
"""

RETURN = r"""
runs:
  description: The runs, oldest first. docs/commands/history.md describes their fields.
  returned: always
  type: list
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host.audit_log import DIRECTORY, Store


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={"count": {"type": "int", "default": 50}, "directory": {"type": "path", "default": DIRECTORY}},
        supports_check_mode=True,
    )
    try:
        module.exit_json(changed=False, runs=Store(module.params["directory"]).history(module.params["count"]))
    except OSError as error:
        module.fail_json(msg=f"Cannot read the audit log in {module.params['directory']}: {error.strerror}.")


if __name__ == "__main__":
    main()
