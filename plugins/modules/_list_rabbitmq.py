#!/usr/bin/python
"""Ansible module `_list_rabbitmq`: describe the tasks that wait in RabbitMQ."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _list_rabbitmq
short_description: Describe the tasks that wait in RabbitMQ, without their arguments (internal)
description: Delivers no message, so no order, due time or delivery count changes.
options:
  node: {description: The name of this host's RabbitMQ node., type: str, required: true}
  vhost: {description: The application's vhost., type: str, required: true}
  queues: {description: The application's queues., type: list, elements: str, required: true}
  queue: {description: Selects only the tasks of this queue., type: str, default: ""}
  id: {description: Selects only the tasks with this ID., type: str, default: ""}
author: Celery Platform
"""

RETURN = r"""
listing: {description: The JSON document that C(celery-platform) reads., returned: success, type: str}
"""

import json

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.backups import rabbitmq_tasks
from ..module_utils.rabbitmq.cli import Rabbit, RabbitError


def main() -> None:
    """Run the module."""
    arguments = {
        "node": {"type": "str", "required": True},
        "vhost": {"type": "str", "required": True},
        "queues": {"type": "list", "elements": "str", "required": True},
        "queue": {"type": "str", "default": ""},
        "id": {"type": "str", "default": ""},
    }
    module = AnsibleModule(arguments, supports_check_mode=True)
    params = module.params
    try:
        listing = rabbitmq_tasks.listing(Rabbit(module, params["node"]), params["vhost"], params["queues"], params["queue"], params["id"])
    except (OSError, RabbitError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=False, listing=json.dumps(listing))


if __name__ == "__main__":
    main()
