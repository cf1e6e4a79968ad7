#!/usr/bin/python
"""Ansible module `rabbitmq_forget`: take nodes that are no longer wanted out of a cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_forget
short_description: Remove obsolete nodes from a RabbitMQ cluster (internal)
description:
  - Moves the replicas of quorum queues to the remaining nodes, and then stops and removes the nodes. Run this module on one node only.
  - Fails if any queue, even an empty one, would lose its majority or its only copy.
options:
  node: {description: The name of the local node., type: str, required: true}
  nodes: {description: The names of all nodes to keep., type: list, elements: str, required: true}
  members: {description: Names of the nodes that earlier runs have configured. No other node is removed., type: list, elements: str,
    required: true}
author: Celery Platform
"""

RETURN = r"""
forgotten:
  description: The nodes that were removed from the cluster.
  returned: success
  type: list
  elements: str
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rabbitmq.cli import Rabbit, RabbitError
from ..module_utils.rabbitmq.leaving import Departure


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "node": {"type": "str", "required": True},
            "nodes": {"type": "list", "elements": "str", "required": True},
            "members": {"type": "list", "elements": "str", "required": True},
        },
        supports_check_mode=True,
    )
    rabbit = Rabbit(module, module.params["node"])
    status = rabbit.status()
    if status is None:
        module.fail_json(msg=f"{rabbit.node} is not running or not ready. See journalctl -u rabbitmq-server")
    forgotten = sorted(set(status["nodes"]) - set(module.params["nodes"]))
    if foreign := [node for node in forgotten if node not in module.params["members"]]:
        fix = "Add their hosts to the group rabbitmq, or remove them with rabbitmqctl forget_cluster_node."
        module.fail_json(msg=f"The cluster has nodes that Celery Platform did not configure: {', '.join(foreign)}. {fix}")
    departure = Departure(rabbit, forgotten, status["running_nodes"])
    pending = list(departure.leaving)
    try:
        if pending and module.check_mode:
            departure.check()
        elif pending:
            departure.move_replicas()
            for node in departure.leaving:
                departure.forget(node)
                pending.remove(node)
                module.warn(f"Removed {node} from the RabbitMQ cluster, because it is no longer in the inventory.")
    except RabbitError as error:
        module.fail_json(msg=f"{', '.join(pending)} was not removed from the cluster: {error}")
    module.exit_json(changed=bool(forgotten), forgotten=forgotten)


if __name__ == "__main__":
    main()
