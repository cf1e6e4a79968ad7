"""Documentation of the action plugin `with_commands`."""

DOCUMENTATION = r"""
module: with_commands
author: Celery Platform
short_description: Adapt the commands in a module's message to the installation (internal)
description:
  - Tasks do not name this action. C(meta/runtime.yml) routes modules to it whose messages contain C(make) commands.
  - It runs the task's module. In an installed collection, it replaces those commands with C(ansible-playbook) commands.
"""

EXAMPLES = r"""
# In meta/runtime.yml:
# plugin_routing:
#   modules:
#     celery_drain:
#       action_plugin: celery_platform.stack.with_commands
"""

RETURN = r"""
msg:
  description: The module's message with adapted commands. All other results are unchanged.
  returned: if the module returns a message
  type: str
"""
