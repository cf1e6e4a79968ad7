"""Documentation of the action plugin `_check_lab`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _check_lab
short_description: Check that a lab reaches no real host (internal)
description:
  - Private. Fails if ssh would reach a lab host at another address, or if the lab's addresses replace those of real hosts.
options:
  starting: {description: Whether the lab's hosts may not exist yet., type: bool, default: false}
author: Celery Platform
"""

RETURN = r"""
hosts: {description: The lab's hosts., returned: success, type: list, elements: str}
"""
