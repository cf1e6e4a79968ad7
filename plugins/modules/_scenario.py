"""Documentation of the action plugin `_scenario`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _scenario
short_description: Derive the lab of a Molecule scenario from an environment (internal)
description:
  - Private. Relative paths start at the directory of ansible.cfg.
options:
  name: {description: The scenario., type: str, required: true}
  inventory: {description: The environment's inventory., type: path, required: true}
  playbook: {description: The playbook that Molecule converges., type: path, required: true}
  new: {description: Whether to check a scenario that is about to be created. Nothing is written., type: bool, default: false}
  source: {description: "For a new scenario, a local copy of the application.", type: path}
author: Celery Platform
"""

RETURN = r"""
remarks: {description: The differences between the lab and the environment., returned: success, type: list, elements: str}
project: {description: The directory of ansible.cfg., returned: for a new scenario, type: str}
directory: {description: The scenario's directory., returned: for a new scenario, type: str}
inventory: {description: The inventory's path in the project., returned: for a new scenario, type: str}
playbook: {description: The playbook's path in the project., returned: for a new scenario, type: str}
overrides: {description: The settings that the scenario overrides., returned: for a new scenario, type: dict}
"""
