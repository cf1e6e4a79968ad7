#!/usr/bin/python
"""Ansible module `unit_order`: check the units that services are to be ordered after."""

from __future__ import annotations

DOCUMENTATION = r"""
module: unit_order
short_description: Report units that are not installed, or that would create an ordering cycle (internal)
description:
  - systemd ignores an C(After=) that names an unknown unit, and breaks an ordering cycle at boot by not starting one of its units.
  - Changes nothing.
options:
  after: {description: "Units that the services will be ordered after.", type: list, elements: str, required: true}
  services: {description: "The services, as names or globs.", type: list, elements: str, required: true}
author: Celery Platform
"""

RETURN = r"""
missing:
  description: The units of I(after) that are not installed.
  returned: always
  type: list
cycles:
  description: For each unit of I(after) that is itself ordered after one of the services, the chain of units, as text.
  returned: always
  type: list
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.probes import unit_order


def main() -> None:
    """Run the module."""
    module = AnsibleModule(unit_order.ARGUMENTS, supports_check_mode=True)
    module.exit_json(changed=False, **unit_order.probe(module))


if __name__ == "__main__":
    main()
