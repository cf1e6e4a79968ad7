#!/usr/bin/python
"""Ansible module `_copy_pauses`: pause queues in a new or emptied broker before any worker consumes from it."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _copy_pauses
short_description: Pause queues in a new or emptied broker before any worker consumes from it (internal)
description: Reads the pauses with the current revision, and stores them with the next. It is skipped in check mode.
options:
  application: {description: The name of the deployed application., type: str, required: true}
  queues: {description: The queues of the next revision., type: list, elements: str, required: true}
  resume:
    description: Whether to resume the queues that only the new broker has paused. Those pauses remain from its earlier use.
    type: bool
    default: false
  pauses: {description: "The pauses that the broker has lost, by queue. They are stored instead of the current revision's.", type: dict}
  revision: {description: The revision that stores O(pauses)., type: str, choices: [current, next], default: next}
author: Celery Platform
"""

RETURN = r"""
queues:
  description: The queues that were paused or resumed in the new broker.
  returned: success
  type: list
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.releases.application_script import ScriptError
from ..module_utils.releases.pauses import copy_pauses, store_pauses


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "application": {"type": "str", "required": True},
            "queues": {"type": "list", "elements": "str", "required": True},
            "resume": {"type": "bool", "default": False},
            "pauses": {"type": "dict"},
            "revision": {"type": "str", "choices": ["current", "next"], "default": "next"},
        }
    )
    params = module.params
    try:
        if params["pauses"] is None:
            queues = copy_pauses(module, params["application"], params["queues"], params["resume"])
        else:
            queues = store_pauses(module, params["application"], params["revision"], params["pauses"], params["queues"], resume=False)
    except ScriptError as error:
        module.fail_json(msg=f"{error}. No service was switched to the new broker.")
    module.exit_json(changed=bool(queues), queues=queues)


if __name__ == "__main__":
    main()
