"""Lookup `_dashboards`: the dashboards as JSON."""

from __future__ import annotations

import json
from typing import Any

from ansible.plugins.lookup import LookupBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.monitoring.dashboards import DASHBOARDS

DOCUMENTATION = r"""
name: _dashboards
author: Celery Platform
short_description: Return the dashboards in Grafana's JSON format (internal)
description: Private to the collection.
"""

RETURN = r"""
_raw: {description: The text of each dashboard by its file name., type: dict}
"""


class LookupModule(LookupBase):
    """Run `_dashboards`."""

    def run(self, terms: list[Any], variables: dict[str, Any] | None = None, **_: Any) -> list[dict[str, str]]:
        """Return the text of each file by its name."""
        return [{f"{name}.json": json.dumps(dashboard, indent=1) + "\n" for name, dashboard in DASHBOARDS.items()}]
