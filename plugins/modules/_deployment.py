#!/usr/bin/python
"""Ansible module `_deployment`: the host's side of the action plugin, which passes its own options."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _deployment
short_description: Read, check and store the deployment ID (internal)
description:
  - This module is internal, and can change in any version.
  - The steps expect the results of C(read) in C(__site_identity) and C(__site_excluded), and of C(identify) in C(__site_deployment).
options:
  step:
    description:
      - C(read) returns the host's record.
      - C(identify) returns the deployment, and fails if a host in its groups belongs to another deployment.
      - C(inspect) returns whether a host outside the groups belongs to the deployment. It needs neither root nor Python.
      - C(compare) returns whether this inventory has deployed a host that is outside its groups and has another ID.
      - C(claim) stores the ID on the host.
      - C(reach) returns whether the host is reachable, and warns if it is not.
    type: str
    choices: [read, identify, inspect, compare, claim, reach]
    required: true
author: Celery Platform
"""

RETURN = r"""
record: {description: "The record; empty if the host has no ID.", returned: by C(read) and C(identify), type: dict}
id: {description: "The ID for the audit log; empty if no host has or will get it.", returned: by C(identify), type: str}
reachable: {description: Whether the host has answered., returned: by C(reach), type: bool}
created: {description: Whether this run gives the deployment a new ID., returned: by C(identify), type: bool}
may_precede: {description: Whether the step C(compare) is needed., returned: by C(inspect), type: bool}
precedes: {description: Whether the host's record matches this inventory., returned: by C(compare), type: bool}
belongs: {description: Whether the host is a former member., returned: by C(inspect), type: bool}
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import deployment_record


def main() -> None:
    """Run the module."""
    arguments = {"marker": {"type": "path", "required": True}, "record": {"type": "dict"}, "replaces": {"type": "list", "elements": "str"}}
    module = AnsibleModule(arguments, supports_check_mode=True)
    marker = module.params["marker"]
    try:
        if module.params["record"] and not module.check_mode:
            deployment_record.write(marker, deployment_record.Record.parse(module.params["record"]), module.params["replaces"])
    except (OSError, ValueError) as error:
        module.exit_json(changed=False, record={}, error=f"{marker}.json: {error}")
    module.exit_json(changed=False, **deployment_record.answer(marker))


if __name__ == "__main__":
    main()
