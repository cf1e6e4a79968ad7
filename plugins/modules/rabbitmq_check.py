#!/usr/bin/python
"""Ansible module `rabbitmq_check`: check that a host's RabbitMQ can start with the role's configuration, and with its data."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_check
short_description: Check that a host's RabbitMQ can start with the role's configuration, and with its data (internal)
description:
  - Changes nothing. Settings and plugins are checked only once the package is installed.
  - A node that Celery Platform did not set up is C(adopted). The role then writes only the C(additions), to a separate file.
options:
  node: {description: The node's name., type: str, required: true}
  nodes: {description: The names of all nodes., type: list, elements: str, required: true}
  settings: {description: The text of the role's rabbitmq.conf., type: str, required: true}
  plugins: {description: The plugins to enable., type: raw, required: true}
  pending_files: {description: Files that the settings name and that the run has yet to create., type: list, elements: str, default: []}
author: Celery Platform
"""

RETURN = r"""
problems:
  description: The first problem of each topic (data, takeover, settings), with C(variable), C(found) and C(allowed).
  returned: success
  type: dict
complete: {description: Whether the package is installed so that everything was checked., returned: success, type: bool}
adopted: {description: Whether someone else set up the node., returned: success, type: bool}
configured: {description: Whether the role has configured the node before., returned: success, type: bool}
fault: {description: "Why the configured node does not accept clients, or an empty string.", returned: success, type: str}
additions:
  description: For an adopted node, C(names) of the role's settings to write, further C(listeners), and all C(plugins).
  returned: when an adopted node is installed and accepts the settings
  type: dict
directories: {description: The directories with the node's data., returned: success, type: list}
unused: {description: Unused data directories of other node names., returned: when the data has no problem, type: list}
cluster: {description: The nodes of the cluster according to the node's data., returned: success, type: list}
members: {description: The nodes that earlier runs have configured as members of the cluster., returned: success, type: list}
shared_epmd: {description: Whether other programs use or configure Erlang's port mapper., returned: success, type: bool}
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.probes import rabbitmq_setup


def main() -> None:
    """Run the module."""
    module = AnsibleModule(rabbitmq_setup.ARGUMENTS, supports_check_mode=True)
    module.exit_json(changed=False, **rabbitmq_setup.probe(module))


if __name__ == "__main__":
    main()
