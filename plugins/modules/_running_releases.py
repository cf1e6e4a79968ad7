#!/usr/bin/python
"""Ansible module `_running_releases`: read which release each application on a host is set to run."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _running_releases
short_description: Read the current release of each application on a host
description:
  - Private. It changes nothing, and does not wait for a deploy.
options: {}
author: Celery Platform
"""

RETURN = r"""
drained: {description: Whether the host is drained., returned: success, type: bool}
is_left_behind: {description: Whether a rollback has drained it., returned: success, type: bool}
applications:
  description: By application, the ID of its C(current) release, and the IDs of the releases that were C(rolled_back).
  returned: success
  type: dict
"""

import os
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host.systemd_units import DRAINED, Systemd, is_left_behind, result_of
from ..module_utils.releases.deployed_revision import APPLICATIONS
from ..module_utils.releases.release_history import ROLLED_BACK, History, release_id
from ..module_utils.releases.revisions import RELEASE


def read(module: AnsibleModule) -> dict[str, Any]:
    """Return the module's result. Raises UnitError if a history is damaged."""
    applications = {}
    for link in Path(APPLICATIONS).glob(f"*/current/{RELEASE}"):
        top, release = link.parents[1], link.resolve()
        records = History(str(top), str(release.parent), Systemd(module)).records
        rolled_back = [release_id(name) for name, record in records.items() if record.outcome == ROLLED_BACK]
        applications[top.name] = {"current": release_id(release.name), "rolled_back": rolled_back}
    return {"changed": False, "drained": os.path.exists(DRAINED), "is_left_behind": is_left_behind(), "applications": applications}


def main() -> None:
    """Run the module."""
    module = AnsibleModule({}, supports_check_mode=True)
    result_of(module, lambda: read(module))


if __name__ == "__main__":
    main()
