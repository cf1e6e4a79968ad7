"""Documentation of the action plugin `check_inventory`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: check_inventory
short_description: Find placeholders and unencrypted secrets in the inventory (internal)
description:
  - Runs on the controller, contacts no host, and checks the variables of all hosts of the play.
  - Fails if the deployment has no hosts, if a host or setting has an address or domain that is reserved for documentation, or if Git
    tracks a file with unencrypted C(vault_) variables.
  - Variables that match a glob in the variable C(check_settings_ignore) are skipped.
author: Celery Platform
"""

RETURN = r"""
msg:
  description: The problems, by file and line.
  returned: failure
  type: str
"""
