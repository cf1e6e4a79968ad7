#!/usr/bin/python
"""Ansible module `_resolve_names`: look up DNS names as the host's services would."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _resolve_names
short_description: Look up DNS names on a host (internal)
description:
  - Private. It changes nothing.
options:
  names: {description: The names., type: list, elements: str, required: true}
author: Celery Platform
"""

RETURN = r"""
addresses:
  description: The addresses of each name, IPv4 first. A name that cannot be resolved has none.
  returned: always
  type: dict
own:
  description: The addresses among those that belong to this host.
  returned: always
  type: list
  elements: str
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host.addresses import is_own, resolve


def main() -> None:
    """Run the module."""
    module = AnsibleModule({"names": {"type": "list", "elements": "str", "required": True}}, supports_check_mode=True)
    addresses = {name: resolve(name) for name in module.params["names"]}
    own = sorted({address for found in addresses.values() for address in found if is_own(address)})
    module.exit_json(changed=False, addresses=addresses, own=own)


if __name__ == "__main__":
    main()
