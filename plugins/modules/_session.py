"""Documentation of the action plugin `_session`."""

DOCUMENTATION = r"""
module: _session
author: Celery Platform
short_description: Write the command line that opens a terminal session on a host (internal)
description:
  - Private to the collection. A task has no terminal, so C(celery-stack) runs the command line after the playbook has ended.
  - It uses the host's SSH and become settings, but no password.
options:
  argv: {description: The command to run on the host., type: list, elements: str, required: true}
  dest: {description: The file on the controller that receives the command line as JSON., type: path, required: true}
"""

RETURN = r"""
changed:
  description: Always false.
  returned: always
  type: bool
"""
