"""Documentation of the action plugin `_module`."""

DOCUMENTATION = r"""
module: _module
author: Celery Platform
short_description: Run the task's module through the agent (internal)
description:
  - Tasks do not name this action. The collection routes its modules to it.
"""

RETURN = r"""
msg:
  description: The module's message.
  returned: if the module returns a message
  type: str
"""
