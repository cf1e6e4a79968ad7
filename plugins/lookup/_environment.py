"""Lookup plugin `_environment`: the directory and the name of the run's environment."""

from __future__ import annotations

from typing import Any

from ansible.plugins.lookup import LookupBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.commands import selector
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories.inventory_layout import environment

DOCUMENTATION = r"""
name: _environment
author: Celery Platform
short_description: Find the directory and the name of the environment (internal)
description:
  - Private to the collection. The result is the same for every host, and does not depend on hosts outside the deployment.
"""

RETURN = r"""
_raw:
  description:
    - One dictionary. C(directory) holds the inventory and its variables, and C(name) is for display.
    - C(path) is the inventory file if the directory is meant for several environments, and otherwise the directory.
    - C(source) is the inventory source that defines the deployment, and C(option) selects it for C(celery-stack).
    - C(siblings) lists the inventory files of the other environments in the directory.
  type: list
  elements: dict
"""


class LookupModule(LookupBase):
    """Run `_environment`."""

    def run(self, terms: list[str], variables: dict[str, Any] | None = None, **_: Any) -> list[dict[str, Any]]:
        """Return the environment."""
        found = environment(variables or {})
        texts = {key: str(getattr(found, key)) for key in ("directory", "name", "path", "source")}
        return [{**texts, "siblings": [*map(str, found.siblings)], "option": selector(found.source)}]
