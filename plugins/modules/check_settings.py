"""Documentation of the action plugin `check_settings`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: check_settings
short_description: Validate the settings of roles before a host is changed (internal)
description:
  - Runs on the controller. Checks the host's variables against each role's argument specification and its C(meta/rules.yml), and reports
    misspelled names and missing or weak secrets.
  - Each problem names the variable, the file that sets it, and the allowed values.
  - Problems fail the task. If the variable C(check_settings_collect) is true, they are stored in the fact C(settings_problems) instead.
  - Unknown variables that match a glob in the variable C(check_settings_ignore) are not reported.
options:
  roles:
    description: The short names of the collection's roles to validate.
    type: list
    elements: str
    required: true
  rules:
    description:
      - Rules that replace those of the role. Use this option with a single role.
      - A rule has the C(variable) to check, the condition C(that), and a description of the C(allowed) values.
      - It may have an expression for the offending value (C(found)) or a template for the message (C(problem)), and the C(file) to edit.
      - Without C(that), a rule fails if C(found) is not empty, or if the variable is outside its C(range).
    type: list
    elements: dict
author: Celery Platform
"""

RETURN = r"""
msg:
  description: The problems.
  returned: failure
  type: str
ansible_facts:
  description: The fact C(settings_problems), a list with a text for each problem.
  returned: when C(check_settings_collect) is true
  type: dict
"""
