"""Documentation of the action plugin `with_commands`."""

DOCUMENTATION = r"""
module: with_commands
author: Celery Platform
short_description: Run the task's module (internal)
description:
  - Tasks do not name this action, and the collection no longer routes modules to it.
"""

RETURN = r"""
msg:
  description: The module's message.
  returned: if the module returns a message
  type: str
"""
