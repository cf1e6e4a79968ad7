#!/usr/bin/python
"""Ansible module `_application_directories`: create the directories that an application writes to."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _application_directories
short_description: Create the directories that an application writes to (internal)
description:
  - This module is internal to the collection.
  - Existing directories keep their owner and mode. The module fails if a path passes through an untrusted symbolic link.
options:
  user: {description: The owner of new directories. Their group has the same name., type: str, required: true}
  writable: {description: Directories to create with mode 0750., type: list, elements: path, default: []}
  state: {description: The state directory to create with mode 0700., type: path, required: true}
  private:
    description: Directories below I(state) to create with mode 0700. Their new parents belong to I(user) too.
    type: list
    elements: path
    default: []
author: Celery Platform
"""

RETURN = r"""
paths:
  description: The directories that were created.
  returned: success
  type: list
"""

import grp
import pwd
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import safe_paths


def exists(path: Path) -> bool:
    """Return whether a path exists. Raises UnsafePath if it passes through an untrusted link."""
    try:
        with safe_paths.pinned(path) as alias:
            return alias.exists()
    except FileNotFoundError:
        return False


def main() -> None:
    """Run the module."""
    paths = {"type": "list", "elements": "path", "default": []}
    options = {"user": {"type": "str", "required": True}, "state": {"type": "path", "required": True}, "writable": paths, "private": paths}
    module = AnsibleModule(options, supports_check_mode=True)
    user, state = module.params["user"], module.params["state"]
    private = list(map(Path, module.params["private"]))
    modes = {parent: 0o755 for path in private for parent in path.parents if parent.is_relative_to(state)}
    modes |= dict.fromkeys(map(Path, module.params["writable"]), 0o750) | dict.fromkeys([Path(state), *private], 0o700)
    try:
        missing = [path for path in sorted(modes) if not exists(path)]
        for path in [] if module.check_mode else missing:
            safe_paths.make_directory(path, modes[path], (pwd.getpwnam(user).pw_uid, grp.getgrnam(user).gr_gid))
    except (KeyError, OSError) as error:
        module.fail_json(msg=f"Cannot create the application's directories: {error}.")
    module.exit_json(changed=bool(missing), paths=list(map(str, missing)))


if __name__ == "__main__":
    main()
