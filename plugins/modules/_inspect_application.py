"""Documentation of the action plugin `_inspect_application`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _inspect_application
short_description: Derive inventory settings from an application
description:
  - Private. With I(source), it installs the application into a temporary directory on the controller, and imports it there.
  - With I(proposal), it writes the result into a new inventory. The steps are separate so that a failed inspection creates nothing.
options:
  source: {description: "A directory, a Git repository, or requirements such as C(pretalx==2026.2.1).", type: str}
  repository: {description: The directory to inspect without I(source)., type: path}
  project: {description: The directory that the inventory's paths are relative to., type: path}
  application: {description: The argument of C(celery -A)., type: str}
  settings: {description: Django's settings module., type: str}
  requirements: {description: The lock file or requirements file in the source., type: str}
  env_file: {description: A .env file to import., type: path}
  questions: {description: "A file that receives failed guesses. Without it, they are returned in I(undecided).", type: path}
  single_host: {description: Whether all services run on one host., type: bool, default: true}
  proposal: {description: The result of an inspection., type: str}
  inventory: {description: The inventory to write to or to compare with., type: path}
author: Celery Platform
"""

EXAMPLES = r"""
- name: Read the application
  celery_platform.stack._inspect_application:
    source: ../shop
  register: inspected

- name: Configure the inventory
  celery_platform.stack._inspect_application:
    proposal: "{{ inspected.proposal }}"
    inventory: inventory
"""

RETURN = r"""
proposal: {description: The proposed settings and pins., returned: with source, type: str}
asks: {description: Whether I(questions) was written., returned: instead of a proposal, type: bool}
summary: {description: The main results with their sources., returned: with source, type: list, elements: str}
differences: {description: The proposed values that I(inventory) lacks., returned: with source, type: list, elements: str}
undecided: {description: The questions that the operator must answer., returned: with source, type: list, elements: str}
"""
