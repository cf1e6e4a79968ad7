#!/usr/bin/python
"""Ansible module `_move_tasks`: move tasks to the queues that the active release consumes."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _move_tasks
short_description: Move tasks to the queues that the active release consumes (internal)
description: Runs in the application's active release. It is skipped in check mode.
options:
  application: {description: The name of the deployed application., type: str, required: true}
  source:
    description:
      - V(broker) moves the tasks and dead letters of another broker.
      - V(unleased) requeues the tasks that workers without leases left unacknowledged in Redis. On RabbitMQ, it turns the tasks that a
        restore of version 0.10.0 set aside into dead letters.
    type: str
    choices: [broker, unleased]
    required: true
  url: {description: "The URL of the other broker, without its password.", type: str}
  password: {description: The password of the other broker., type: str, default: ""}
author: Celery Platform
"""

RETURN = r"""
moved:
  description: The number of tasks. For another broker, a dictionary with the number for each queue.
  returned: success
  type: raw
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.releases.application_script import ScriptError, query_release


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "application": {"type": "str", "required": True},
            "source": {"type": "str", "choices": ["broker", "unleased"], "required": True},
            "url": {"type": "str"},
            "password": {"type": "str", "default": "", "no_log": True},
        },
        required_if=[("source", "broker", ["url"])],
    )
    params = module.params
    arguments = ["requeue-legacy", "--answer"]
    if params["source"] == "broker":
        arguments = ["move-tasks", "--answer", "--from", params["url"]]
    try:
        # The duration grows with the backlog, so there is no time limit.
        moved = query_release(module, params["application"], "current", *arguments, timeout=0, stdin=f"{params['password']}\n")
    except ScriptError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=bool(moved), moved=moved)


if __name__ == "__main__":
    main()
