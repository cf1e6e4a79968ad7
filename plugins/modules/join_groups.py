"""Documentation of the action plugin `join_groups`."""

DOCUMENTATION = r"""
module: join_groups
author: Celery Platform
short_description: Add the hosts of a user's play to the groups of its roles (internal)
description:
  - The roles find each other through groups such as C(redis). If the inventory does not define a role's group, the play's hosts are added
    to it for the rest of the run. If the inventory defines the group, the task fails on a host that is not a member.
  - Settings that the play defines become visible in C(hostvars).
options:
  step:
    description:
      - V(plan) validates the play, and must be registered as C(__common_play).
      - V(join) adds O(host) to its groups. V(publish) copies this host's settings. Both may return secrets, so use C(no_log).
    type: str
    choices: [plan, join, publish]
    default: plan
  roles:
    description: Roles that run on this host, for V(plan). The play's unconditional roles are added to these.
    type: list
    elements: str
  host:
    description: Host to add, for V(join).
    type: str
  optional:
    description: Whether to skip a group that the inventory defines without this host, instead of failing, and to leave out absent hosts.
    type: bool
    default: false
"""

RETURN = r"""
groups:
  description: The groups that this host must join.
  returned: for V(plan)
  type: list
  elements: str
hosts:
  description: The play's hosts, including those that are unreachable, excluded by C(--limit) or in another batch.
  returned: for V(plan)
  type: list
  elements: str
task:
  description: The id of this task, which identifies the hosts that ran it.
  returned: for V(plan)
  type: str
"""
