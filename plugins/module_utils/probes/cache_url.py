"""Probe `cache_url`: the database of the cache that a host's services use now."""

from __future__ import annotations

import os
import re
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host import safe_paths

ARGUMENTS = {
    "files": {"type": "list", "elements": "path", "required": True},
    "variables": {"type": "list", "elements": "str", "required": True},
    "user": {"type": "str", "required": True},
}


def probe(module: AnsibleModule) -> dict[str, Any]:
    """Read the `variables` from environment `files`, which need not exist.

    Returns:
        The `databases` in the URLs that log in as `user`. The URLs contain a password, and are not returned.
    """
    variables = "|".join(map(re.escape, module.params["variables"]))
    url = rf"rediss?://{re.escape(module.params['user'])}:[^@\s]*@[^/\s]+/([0-9]+)"
    assignment = re.compile(rf"""^(?:export )?(?:{variables})=["']?{url}""", re.MULTILINE)
    texts = [safe_paths.read_text(file, errors="replace") for file in module.params["files"] if os.path.exists(file)]
    return {"databases": sorted({int(number) for text in texts for number in assignment.findall(text)})}
