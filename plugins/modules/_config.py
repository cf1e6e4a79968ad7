"""Documentation of the action plugin `_config`."""

DOCUMENTATION = r"""
module: _config
author: Celery Platform
short_description: Resolve a host's public variables and its model, with their sources and without secrets
description:
  - Private to the collection. It contacts no host, so a value that depends on facts is omitted.
options:
  roles: {description: The roles whose variables to resolve., type: list, elements: str, required: true}
  pattern: {description: A glob that selects variables and attributes by name., type: str, required: true}
  only_set: {description: Whether to omit defaults and derived values., type: bool, required: true}
"""

RETURN = r"""
settings:
  description: The C(source) and the C(value) of each variable and of each attribute (C(redis.service)), by name.
  returned: always
  type: dict
"""
