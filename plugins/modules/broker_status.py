#!/usr/bin/python
"""Ansible module `broker_status`: what the Redis and the RabbitMQ of a host do: master or replica, nodes, queues, memory."""

from __future__ import annotations

DOCUMENTATION = r"""
module: broker_status
short_description: Summarize the state of a host's Redis and RabbitMQ in one line each (internal)
description: Changes nothing. If a server does not respond, its line begins with "not responding".
options:
  rabbitmq: {description: Name of the node of RabbitMQ., type: str}
extends_documentation_fragment: celery_platform.stack.redis_server.optional
author: Celery Platform
"""

RETURN = r"""
redis:
  description: The version, replication role, memory usage, and the last repair of the append-only file.
  returned: always
  type: str
redis_refuses:
  description: Whether the disk guard makes Redis refuse new tasks.
  returned: always
  type: bool
rabbitmq:
  description: The version, the number of running cluster nodes, and the number of queues that this node leads.
  returned: always
  type: str
"""

from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.probes import broker_status


def main() -> None:
    """Run the module."""
    module = UnloggedModule(broker_status.ARGUMENTS, supports_check_mode=True)
    module.exit_json(changed=False, **broker_status.probe(module))


if __name__ == "__main__":
    main()
