"""Documentation of the action plugin `join_groups`."""

DOCUMENTATION = r"""
module: join_groups
author: Celery Platform
short_description: Add the hosts of a user's play to the groups of its roles
description:
  - The roles find each other through groups such as C(redis). If the inventory does not define a role's group, the play's hosts are added
    to it for the rest of the run. If the inventory defines the group, the task fails on a host that is not a member.
  - Settings that the play defines become visible in C(hostvars). The result may contain secrets, so use C(no_log) with O(host).
options:
  roles:
    description: Roles that run on this host. The play's unconditional roles are added to these.
    type: list
    elements: str
    required: true
  host:
    description: Host to add. Without this option, the task only validates the play and returns the hosts.
    type: str
  optional:
    description: Whether to skip a group that the inventory defines without this host, instead of failing.
    type: bool
    default: false
"""

EXAMPLES = r"""
- name: Check the play against the inventory
  celery_platform.stack.join_groups:
    roles: [redis]
  register: play

- name: Create the groups
  celery_platform.stack.join_groups:
    roles: [redis]
    host: "{{ item }}"
  loop: "{{ play.hosts }}"
  no_log: true
"""

RETURN = r"""
hosts:
  description: This host, and the play's hosts that are unreachable, excluded by C(--limit) or in another batch.
  returned: without O(host)
  type: list
  elements: str
"""
