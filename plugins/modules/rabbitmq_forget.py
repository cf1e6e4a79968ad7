#!/usr/bin/python
"""Ansible module `rabbitmq_forget`: take nodes that are no longer wanted out of a cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_forget
short_description: Remove obsolete nodes from a RabbitMQ cluster (internal)
description:
  - A running node is stopped first, as soon as no quorum queue would lose its majority. Run this module on one node only.
  - Fails if a queue that exists only on these nodes has messages or does not respond. Such a queue is deleted if it is empty.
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

from ..module_utils.host.text import escaped_list
from ..module_utils.rabbitmq import leaving
from ..module_utils.rabbitmq.cli import START_TIME, Rabbit, RabbitError


def forget(rabbit: Rabbit, node: str, runs: bool) -> None:
    """Take a node out of the cluster and of all its queues, once the queues can do without it.

    It is reached through the cluster: its names and ports may be closed to commands from other hosts by now. The functions are
    those that `rabbitmq-upgrade await_online_quorum_plus_one` and `rabbitmqctl stop_app` call.

    Raises:
        RabbitError: if they cannot.
    """
    if runs:
        wait = f"rpc:call('{node}', rabbit_upgrade_preparation, await_online_quorum_plus_one, [{START_TIME * 1000}])."
        if (told := rabbit("eval", wait, seconds=START_TIME).strip()) != "true":
            raise RabbitError(f"{node} was not removed from the cluster, because quorum queues would lose their majority ({told})")
        # Messages may have arrived during the wait.
        leaving.require_no_messages(rabbit, [node], [other for other in rabbit.cluster()["nodes"] if other != node])
        if (told := rabbit("eval", f"rpc:call('{node}', rabbit, stop, []).").strip()) != "ok":
            raise RabbitError(f"{node} cannot be stopped: {told}")
    rabbit("forget_cluster_node", node)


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
    try:
        deleted = leaving.require_no_messages(rabbit, forgotten, module.params["nodes"]) if forgotten else []
        for node in forgotten if not module.check_mode else []:
            forget(rabbit, node, node in status["running_nodes"])
            module.warn(f"Removed {node} from the RabbitMQ cluster, because it is no longer in the inventory.")
        if deleted and not module.check_mode:
            module.warn(f"Restart the clients of these empty queues, which existed only there: {escaped_list(deleted, leaving.LISTED)}")
    except RabbitError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=bool(forgotten), forgotten=forgotten)


if __name__ == "__main__":
    main()
