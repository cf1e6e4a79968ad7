"""Documentation of the action plugin `_find_vault`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _find_vault
short_description: Find the vault file that a rotation edits (internal)
description:
  - Private. Fails if no file supplies the secrets to all hosts, or if another environment reads the file.
options:
  passwords: {description: The passwords that may be rotated., type: list, elements: str, required: true}
  keys: {description: The encryption keys that may be rotated., type: list, elements: str, required: true}
  names: {description: Globs of the names of the variables to rotate., type: list, elements: str, required: true}
author: Celery Platform
"""

RETURN = r"""
vault: {description: The path of the file., returned: success, type: str}
names: {description: The variables to rotate., returned: success, type: list, elements: str}
read: {description: "By host, the file's variables that no other file overrides.", returned: success, type: dict}
"""
