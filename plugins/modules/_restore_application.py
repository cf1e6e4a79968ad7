#!/usr/bin/python
"""Ansible module `_restore_application`: restore an application's pauses, its part of a RabbitMQ backup, and beat's last runs."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _restore_application
short_description: Restore an application's pauses, its part of a RabbitMQ backup, and beat's last runs (internal)
description: Runs in the application's active release. In check mode, it only counts.
options:
  application: {description: The name of the application., type: str, required: true}
  path: {description: "The decrypted part, in a directory that only root can enter. It is read if O(request) is set.", type: path}
  request: {description: "The request for C(celery-platform recovery load).", type: dict}
  pauses: {description: "The pauses to restore, by queue.", type: dict, default: {}}
  runs: {description: "The Unix times of each periodic task's last and next run, for this host's beat.", type: dict, default: {}}
author: Celery Platform
"""

RETURN = r"""
added: {description: "The numbers that were added, by kind.", returned: success, type: dict}
omitted: {description: "The numbers that were skipped, by reason.", returned: success, type: dict}
commit: {description: The commit that the application runs., returned: success, type: str}
is_outdated: {description: Whether the release is too old to list restored tasks., returned: success, type: bool}
"""

from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.backups import application
from ..module_utils.releases.application_script import ScriptError, runtime_is_before
from ..module_utils.releases.deployed_revision import current_revisions
from ..module_utils.upgrades import runtime_versions


def work(module: AnsibleModule) -> dict[str, Any]:
    """Return the module's result. Raises ScriptError or OSError."""
    params, check = module.params, module.check_mode
    name = params["application"]
    if not (revision := current_revisions().get(name)):
        raise ScriptError("it is not deployed on this host")
    result: dict[str, Any] = {"added": {}, "omitted": {}, "commit": revision.origin().get("commit", "")}
    if not check:
        for queue, details in params["pauses"].items():
            application.pause(name, queue, details)
    result["is_outdated"] = runtime_is_before(module, name, "current", runtime_versions.RESTORES)
    if params["request"] and result["is_outdated"]:
        raise ScriptError("an earlier version built its release. Deploy the application first")
    if params["request"]:
        result |= application.restore_tasks(name, params["path"], params["request"], check)
    if not check:
        if not result["is_outdated"]:
            application.announce_revokes(name)
        application.continue_schedule(name, params["runs"])
    return result


def main() -> None:
    """Run the module."""
    arguments = {
        "application": {"type": "str", "required": True},
        "path": {"type": "path"},
        "request": {"type": "dict"},
        "pauses": {"type": "dict", "default": {}},
        "runs": {"type": "dict", "default": {}},
    }
    module = AnsibleModule(arguments, supports_check_mode=True)
    name = module.params["application"]
    try:
        result = work(module)
    except (OSError, ScriptError) as error:
        module.fail_json(msg=f"Cannot restore the tasks of {name}: {error}")
    module.exit_json(changed=bool(result["added"] or module.params["pauses"]), **result)


if __name__ == "__main__":
    main()
