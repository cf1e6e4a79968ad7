#!/usr/bin/python
"""Ansible module `audit_record`: the host's side of the action plugin, which passes its own options."""

from __future__ import annotations

DOCUMENTATION = r"""
module: audit_record
short_description: Record this run in a host's audit log without taking the deploy lock (internal)
description:
  - The record has the user, the machine or CI job, the time, the Git revision and the limit. The outcome is added when the run ends.
  - The task is never reported as a change, and does nothing in check mode. If the log cannot be written, it only warns.
author: Celery Platform
"""

RETURN = r"""
changed:
  description: Always false.
  returned: always
  type: bool
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host.audit_log import Store


def main() -> None:
    """Run the module."""
    module = AnsibleModule(argument_spec={"directory": {"type": "path", "required": True}, "record": {"type": "dict", "required": True}})
    try:
        Store(module.params["directory"]).append(module.params["record"])
    except OSError as error:
        module.fail_json(msg=f"Cannot write the audit log in {module.params['directory']}: {error.strerror}.")
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()
