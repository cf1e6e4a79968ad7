"""Documentation of the action plugin `_facts`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _facts
short_description: Read the facts that the roles need (internal)
description:
  - Private. Register the result as C(__site_facts).
  - Ansible does not consider the host's facts gathered afterwards, and no fact is replaced.
  - If the inventory's settings refer to facts, the facts that the host lacks are added to C(ansible_facts).
options:
  reuse: {description: Whether to return the registered facts if there are any., type: bool, default: false}
author: Celery Platform
"""

RETURN = r"""
facts: {description: "The facts, without the prefix C(ansible_).", returned: success, type: dict}
"""
