#!/usr/bin/python
"""Ansible module `rabbitmq_join`: make a node part of its cluster, once."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_join
short_description: Join a RabbitMQ node to its cluster (internal)
description:
  - An interrupted join is completed. A standalone node joins the existing cluster. If all nodes are standalone, they join the node that has
    data, or else the first node. Joining discards a node's queues, so it must have none.
  - A node that was rebuilt under its old name replaces its predecessor. Run this module on one host at a time.
options:
  node: {description: The node's name., type: str, required: true}
  nodes: {description: Names of all nodes., type: list, elements: str, required: true}
  known: {description: The result of rabbitmq_info for each node that responds., type: list, elements: dict, required: true}
  names_file: {description: "Erlang's file of the nodes' addresses, which a running node must read again.", type: path, required: true}
  unfinished: {description: Whether an earlier join of the node was interrupted., type: bool, default: false}
author: Celery Platform
"""

RETURN = r"""
marker:
  description: The file to remove after the role's remaining steps. Empty unless this run has completed a join.
  returned: success
  type: str
"""

from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rabbitmq import joining
from ..module_utils.rabbitmq.cli import START_TIME, Rabbit, RabbitError
from ..module_utils.rabbitmq.host import NODE_NAME

#: The cluster as a stopped node last recorded it.
FORMER_CLUSTER = "rabbit_node_monitor:read_cluster_status()."


def target_of(rabbit: Rabbit, nodes: list[str], known: dict[str, dict[str, Any]]) -> str:
    """Return the node to join; '' if there is nothing to join.

    Raises:
        RabbitError: if that cannot be told, or if it would cost queues.
    """
    if len(known[rabbit.node]["nodes"]) > 1 or len(nodes) == 1:
        return ""
    running = [name for name in nodes if known.get(name, {}).get("running")]
    target = next((name for name in running if len(known[name]["nodes"]) > 1), "")
    if not target:
        if missing := [name for name in nodes if name not in running]:
            raise RabbitError(
                f"No response from {', '.join(missing)}. To form a cluster, start all its nodes and run the playbook without --limit."
            )
        target = next((name for name in nodes if rabbit.at(name).holds_anything()), nodes[0])
        if target == rabbit.node:
            return ""
    if rabbit.holds_anything():
        told = f"{rabbit.node} cannot join the cluster of {target}, because it would lose its users, vhosts or queues."
        raise RabbitError(f"{told} To discard them, run on its host: rabbitmqctl stop_app && rabbitmqctl reset && rabbitmqctl start_app")
    return target


def learn(rabbit: Rabbit, nodes: list[str], names_file: str) -> None:
    """Let a running node know what its files say of the others (templates inetrc.j2, nodes.conf.j2)."""
    others = ", ".join(f"'{node}'" for node in sorted(nodes) if node != rabbit.node)
    handling = f"application:set_env(rabbit, cluster_partition_handling, {{pause_if_all_down, [{others}], autoheal}})"
    rabbit("eval", f'inet_db:add_rc("{names_file}"){f", {handling}" if others else ""}.')


def resume(rabbit: Rabbit, known: dict[str, dict[str, Any]]) -> None:
    """Start a node that a run which stopped in between left stopped, or one that was taken out of the cluster.

    Raises:
        RabbitError: if it does not start.
    """
    try:
        rabbit("start_app", seconds=START_TIME)
    except RabbitError as error:
        # Its data is obsolete only if the cluster that has forgotten it is the one in the inventory.
        forgotten_by = [name for name, info in known.items() if info["running"] and rabbit.node not in info["nodes"]]
        former = rabbit("eval", FORMER_CLUSTER) if "inconsistent_cluster" in str(error) else ""
        if not set(forgotten_by) & set(NODE_NAME.findall(former)):
            raise
        rabbit("force_reset")
        rabbit.module.warn(f"Removed the data of {rabbit.node}, because it is no longer a member of its cluster. It joins as a new node.")
        rabbit("start_app", seconds=START_TIME)


def join(rabbit: Rabbit, target: str) -> None:
    """Let a node join the cluster of another."""
    cluster = rabbit.at(target)
    status = cluster.status()
    if status is None:
        raise RabbitError(f"{rabbit.node} cannot join the cluster, because {target} is not running or is unreachable from this host")
    rabbit("stop_app")
    try:
        if rabbit.node in status["nodes"]:
            cluster("forget_cluster_node", rabbit.node)
            rabbit.module.warn(f"Removed the old {rabbit.node} from the cluster. The new, empty node with the same name replaces it.")
        rabbit("join_cluster", target)
    finally:
        rabbit("start_app", seconds=START_TIME)
    rabbit.await_startup()


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "node": {"type": "str", "required": True},
            "nodes": {"type": "list", "elements": "str", "required": True},
            "known": {"type": "list", "elements": "dict", "required": True},
            "unfinished": {"type": "bool", "default": False},
            "names_file": {"type": "path", "required": True},
        },
        supports_check_mode=True,
    )
    rabbit = Rabbit(module, module.params["node"])
    known = {info["node"]: info for info in module.params["known"]}
    try:
        if not known[rabbit.node]["running"] and not module.check_mode:
            resume(rabbit, known)
            known[rabbit.node] |= rabbit.cluster() | {"running": True}
        target = target_of(rabbit, module.params["nodes"], known)
        due, done = bool(target) or module.params["unfinished"], False
        if not module.check_mode:
            if due:
                joining.begin()
            learn(rabbit, module.params["nodes"], module.params["names_file"])
            if target:
                join(rabbit, target)
            done = due and joining.add_replicas(rabbit)
    except (OSError, RabbitError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=due, marker=joining.MARKER if done else "")


if __name__ == "__main__":
    main()
