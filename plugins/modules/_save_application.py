#!/usr/bin/python
"""Ansible module `_save_application`: describe an application for a backup, and save its dead letters if they are in RabbitMQ."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _save_application
short_description: Describe an application for a backup, and save its dead letters if they are in RabbitMQ (internal)
description: Runs in the application's active release. It is skipped in check mode.
options:
  application: {description: The name of the application., type: str, required: true}
  beat: {description: Whether the application has a beat., type: bool, required: true}
  dest: {description: The start of the path of the encrypted part., type: str, required: true}
  recipients: {description: The public keys that can decrypt the part., type: list, elements: str, required: true}
author: Celery Platform
"""

RETURN = r"""
described: {description: "The C(broker), C(release), C(commit), C(pauses) and beat's C(runs).", returned: success, type: dict}
parts: {description: "The files that were written, by their name in the backup.", returned: success, type: dict}
saved: {description: "The number of dead letters, by application and kind.", returned: success, type: dict}
omitted: {description: The data that this release cannot provide., returned: success, type: list}
problems: {description: The data that could not be read because of an error., returned: success, type: list}
"""

import os
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.backups import application
from ..module_utils.backups.archive import LETTERS_SUFFIX
from ..module_utils.formats.recovery_rules import DEAD_LETTERS
from ..module_utils.releases.application_script import ScriptError, runtime_is_before
from ..module_utils.releases.deployed_revision import current_revisions
from ..module_utils.releases.release_history import release_id
from ..module_utils.upgrades import runtime_versions


def work(module: AnsibleModule, name: str, beat: bool, dest: str, recipients: list[str]) -> dict[str, Any]:
    """Return the module's result. Raises OSError or ValueError if the revision cannot be read."""
    result: dict[str, Any] = {"described": {}, "parts": {}, "saved": {}, "omitted": [], "problems": []}
    if not (revision := current_revisions().get(name)):
        return result
    broker = "rabbitmq" if revision.settings().get("broker_url", "").startswith("amqp") else "redis"
    pauses, runs = application.pauses(name), application.periodic_runs(name) if beat else {}
    result["described"] = {"broker": broker, "commit": revision.origin().get("commit", ""), "pauses": pauses or {}, "runs": runs or {}}
    result["described"]["release"] = release_id(os.path.basename(revision.release()))
    if pauses is None:
        result["omitted"].append(f"the pauses of {name}, because its release could not read them")
    if runs is None:
        result["omitted"].append(f"the last runs of the periodic tasks of {name}, because its beat has not reported them")
    if broker == "rabbitmq":
        path = f"{dest}.{name}{LETTERS_SUFFIX}"
        try:
            result["saved"] = {name: {DEAD_LETTERS: application.save_letters(name, path, recipients)}}
            result["parts"] = {name + LETTERS_SUFFIX: path}
        except (OSError, ScriptError) as error:
            if runtime_is_before(module, name, "current", runtime_versions.SAVES):
                reason = "an earlier version built its release. Deploy the application"
                result["omitted"].append(f"the dead letters of {name}, because {reason}")
            else:
                result["problems"].append(f"the dead letters of {name}: {error}")
    return result


def main() -> None:
    """Run the module."""
    arguments = {
        "application": {"type": "str", "required": True},
        "beat": {"type": "bool", "required": True},
        "dest": {"type": "str", "required": True},
        "recipients": {"type": "list", "elements": "str", "required": True},
    }
    module = AnsibleModule(arguments)
    params = module.params
    try:
        result = work(module, params["application"], params["beat"], params["dest"], params["recipients"])
    except (OSError, ValueError) as error:
        module.fail_json(msg=f"Cannot read the revision of {params['application']}: {error}")
    module.exit_json(changed=bool(result["parts"]), **result)


if __name__ == "__main__":
    main()
