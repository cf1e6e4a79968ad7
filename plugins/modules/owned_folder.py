#!/usr/bin/python
"""Ansible module `owned_folder`: claim a folder for generated files, or remove them, without touching other files."""

from __future__ import annotations

DOCUMENTATION = r"""
module: owned_folder
short_description: Claim a directory for generated files, or remove them
description:
  - With C(present), creates the directory with mode 0700 and a marker file. Fails if it already has files and no proof of ownership.
  - With C(absent), removes the listed files from an owned directory, and the directory too if nothing else is left.
    Leaves other directories alone.
options:
  path: {description: The directory., type: path, required: true}
  state: {description: Whether to claim or to remove., type: str, choices: [present, absent], default: present}
  signatures:
    description: Proof of ownership for a directory without the marker. Maps a relative path to a text that this file contains.
    type: dict
    default: {}
  files: {description: "For C(absent), globs of the generated files and directories in I(path).", type: list, elements: str, default: []}
  setting: {description: "The variable that sets I(path), for the error message.", type: str, default: the path}
author: Celery Platform
"""

EXAMPLES = r"""
- name: Claim the output directory
  celery_platform.stack.owned_folder:
    path: /srv/shop/compose
    setting: compose_directory
"""

RETURN = r"""
removed:
  description: The paths that were removed.
  returned: always
  type: list
"""

import shutil
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

MARKER = ".celery-platform"
MARKER_TEXT = "Celery Platform generates the files in this folder.\n"


def is_owned(folder: Path, signatures: dict[str, str]) -> bool:
    """Return whether a folder has the marker or one of the signatures."""
    proofs = {MARKER: MARKER_TEXT, **signatures}
    return any((folder / name).is_file() and text.encode() in (folder / name).read_bytes() for name, text in proofs.items())


def claim(module: AnsibleModule, folder: Path) -> None:
    """Mark a folder that is missing, empty or owned, and exit."""
    if folder.exists() and any(folder.iterdir()) and not is_owned(folder, module.params["signatures"]):
        module.fail_json(
            msg=f"{folder} contains files that Celery Platform did not create. Set {module.params['setting']} to a new or empty directory."
        )
    changed = not (folder / MARKER).exists()
    if changed and not module.check_mode:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        (folder / MARKER).write_text(MARKER_TEXT)
    module.exit_json(changed=changed, removed=[])


def remove(module: AnsibleModule, folder: Path) -> None:
    """Remove the generated files of an owned folder, and exit."""
    if not is_owned(folder, module.params["signatures"]):
        module.exit_json(changed=False, removed=[])
    generated = [path for pattern in module.params["files"] for path in sorted(folder.glob(pattern))]
    if not folder.is_symlink() and set(folder.iterdir()) <= {*generated, folder / MARKER}:
        generated = [folder]
    if not module.check_mode:
        for path in generated:
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink()
    removed = [str(path) for path in generated]
    if removed:
        module.warn(f"Removed {', '.join(removed)}" + ("" if generated == [folder] else f". Kept the rest of {folder}."))
    module.exit_json(changed=bool(removed), removed=removed)


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "path": {"type": "path", "required": True},
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
            "signatures": {"type": "dict", "default": {}},
            "files": {"type": "list", "elements": "str", "default": []},
            "setting": {"type": "str", "default": "the path"},
        },
        supports_check_mode=True,
    )
    try:
        (claim if module.params["state"] == "present" else remove)(module, Path(module.params["path"]))
    except OSError as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
