"""Documentation of the action plugin `probe_roles`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: probe_roles
short_description: Collect the host state that the validation of roles needs (internal)
description:
  - Runs the C(probes) in C(meta/rules.yml) of the role C(site) and of each given role. Changes nothing.
  - Probes with the same name share one module run. Each module's result is returned under the probe's name, such as C(host).
  - M(celery_platform.stack.check_settings) reads the result from the variable C(__common_probe).
options:
  roles:
    description: The short names of the collection's roles.
    type: list
    elements: str
    required: true
author: Celery Platform
"""

RETURN = r"""
unmade:
  description: For each probe whose arguments could not be rendered, the error.
  returned: success
  type: dict
roles:
  description: The roles that were given.
  returned: success
  type: list
  elements: str
"""
