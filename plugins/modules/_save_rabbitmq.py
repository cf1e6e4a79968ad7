#!/usr/bin/python
"""Ansible module `_save_rabbitmq`: save the tasks in RabbitMQ, or list their IDs."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _save_rabbitmq
short_description: Save the tasks in RabbitMQ, or list their IDs (internal)
description: Delivers no message, so no order, due time or delivery count changes.
options:
  node: {description: The name of this host's RabbitMQ node., type: str, required: true}
  applications: {description: "The C(name) and the C(queues) of each application.", type: list, elements: dict, required: true}
  dest: {description: "The start of the path of each encrypted part. If unset, only the IDs are read.", type: str}
  recipients: {description: The public keys that can decrypt the parts., type: list, elements: str}
author: Celery Platform
"""

RETURN = r"""
parts: {description: "The files that were written, by their name in the backup.", returned: success, type: dict}
saved: {description: "The numbers of tasks by application and kind.", returned: success, type: dict}
ids: {description: "Without O(dest), the task IDs by application.", returned: success, type: dict}
"""

import os
from collections import Counter
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.backups import rabbitmq_tasks
from ..module_utils.backups.archive import TASKS_SUFFIX
from ..module_utils.backups.encryption import encrypted
from ..module_utils.rabbitmq.cli import Rabbit, RabbitError


def work(rabbit: Rabbit, applications: list[dict[str, Any]], dest: str | None, recipients: list[str]) -> dict[str, Any]:
    """Return the module's result. Raises RabbitError or OSError."""
    result: dict[str, Any] = {"parts": {}, "saved": {}, "ids": {}}
    for application in applications:
        name, counts = application["name"], Counter[str]()
        queues: list[str] = []
        tasks = rabbitmq_tasks.read(rabbit, name, application["queues"], queues, only_ids=not dest)
        if not dest:
            result["ids"][name] = [task.id for task in tasks]
            continue
        path = f"{dest}.{name}{TASKS_SUFFIX}"
        with encrypted(path, recipients) as part:
            for task in tasks:
                counts[task.kind] += 1
                part.write(task.line.encode())
        # An application that uses Redis has no queues here.
        if not queues:
            os.unlink(path)
            continue
        result["parts"][name + TASKS_SUFFIX] = path
        result["saved"][name] = dict(counts)
    return result


def main() -> None:
    """Run the module."""
    arguments = {
        "node": {"type": "str", "required": True},
        "applications": {"type": "list", "elements": "dict", "required": True},
        "dest": {"type": "str"},
        "recipients": {"type": "list", "elements": "str"},
    }
    module = AnsibleModule(arguments, required_by={"dest": ["recipients"]}, supports_check_mode=True)
    params = module.params
    try:
        result = work(Rabbit(module, params["node"]), params["applications"], params["dest"], params["recipients"])
    except (OSError, RabbitError) as error:
        module.fail_json(msg=f"Cannot read the tasks in RabbitMQ: {error}")
    module.exit_json(changed=bool(params["dest"]), **result)


if __name__ == "__main__":
    main()
