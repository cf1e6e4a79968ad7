#!/usr/bin/python
"""Ansible module `rabbitmq_info`: which RabbitMQ a host has, and which cluster its node sees."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_info
short_description: Report a host's RabbitMQ version and cluster membership (internal)
description: Changes nothing.
options:
  node: {description: The node's name., type: str, required: true}
  package: {description: The package whose installed and candidate versions to report., type: str}
  cookie: {description: The expected Erlang cookie., type: str}
  cookie_file: {description: File with the cookie that the node has., type: path}
author: Celery Platform
"""

RETURN = r"""
node:
  description: The node's name.
  returned: success
  type: str
running:
  description: Whether the node responds.
  returned: success
  type: bool
nodes:
  description: The members of its cluster. Empty if the node does not respond.
  returned: success
  type: list
  elements: str
running_nodes:
  description: The members that are running. Empty if the node does not respond.
  returned: success
  type: list
  elements: str
version:
  description: The version of the running node.
  returned: when the node responds
  type: str
joining:
  description: Whether a run has begun to join the node to its cluster, and has not finished.
  returned: success
  type: bool
has_replicas:
  description: Whether the node stores a replica of any quorum queue.
  returned: success
  type: bool
cookie_differs:
  description: Whether O(cookie_file) exists and differs from O(cookie).
  returned: success
  type: bool
installed:
  description: The installed version of the package, or an empty string.
  returned: when O(package) is given
  type: str
candidate:
  description: The version that apt would install, or an empty string.
  returned: when O(package) is given
  type: str
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.probes import rabbitmq_node


def main() -> None:
    """Run the module."""
    module = AnsibleModule(rabbitmq_node.ARGUMENTS, supports_check_mode=True)
    module.exit_json(changed=False, **rabbitmq_node.probe(module))


if __name__ == "__main__":
    main()
