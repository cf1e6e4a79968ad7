"""Documentation of the action plugin `_ignored_directory`."""

DOCUMENTATION = r"""
module: _ignored_directory
author: Celery Platform
short_description: Create a directory on the controller that Git ignores (internal)
description:
  - Private to the collection. An existing C(.gitignore) is never changed.
options:
  path: {description: The directory., type: path, required: true}
  generated:
    description: Globs of the generated names in O(path). If the directory holds other files, only these names are ignored.
    type: list
    elements: str
    required: true
"""

RETURN = r"""
changed:
  description: Whether the directory had no C(.gitignore).
  returned: always
  type: bool
"""
