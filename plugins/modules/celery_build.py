#!/usr/bin/python
"""Ansible module `celery_build`: build the virtual environment of a release on its host."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_build
short_description: Build a release that celery_release packed, with its virtual environment
description:
  - Unpacks the archive, and installs what the application requires and the runtime package in one resolution of pip, in which
    the application's pins are law. Where these have hashes, they are installed first by their own file, and nothing of it is
    replaced by what comes after.
  - Packages run code of their own when they are built. On a host with systemd and the user C(celery-build), that runs as this user, in
    a sandbox, with nothing of the host to write but the release.
  - Root's configuration of pip, uv and git applies to the build, also where that user cannot read it or the files that it names.
  - Where wheels were packed with it (C(vendor/)), it needs no package index, and asks none.
  - Then asks C(pip check), and compares what is installed with the pins. Whatever does not fit is an error, and leaves no
    folder. What is complete has a file C(.complete).
options:
  path:
    description: Folder of the release. A virtual environment cannot be moved, so it is built where it stays.
    type: path
    required: true
  archive:
    description: The archive, on this host. It is removed.
    type: path
    required: true
  group:
    description: Group of the folder.
    type: str
    default: root
  mode:
    description: Mode of the folder.
    type: str
    default: "0750"
  python:
    description: The Python that the virtual environment is made of, on this host.
    type: str
    default: python3
  uv:
    description:
      - A C(uv) on this host, which builds it in a third of the time. What it cannot build, pip does, or says why; and so where indexes or
        further settings are in pip's own configuration or variables, which uv does not read.
    type: str
    default: ""
  packages:
    description:
      - Debian packages that are there while it is built. Those that the host did not have, and what came with them, are removed then;
        if this is killed, by the next build beside it. Configuration files are not purged, and no package of the host is removed.
    type: list
    elements: str
    default: []
  environment:
    description: Environment variables of pip and of what it starts. Their values are in no result.
    type: dict
    default: {}
  note:
    description: What is written into C(.complete).
    type: str
    default: ""
  link:
    description:
      - Link that is to lead to the release's virtual environment. Releases beside it are removed then, but the latest of them, which
        services run until they are restarted. Without it, another module chooses what runs.
    type: path
author: Celery Platform
"""

RETURN = r"""
path:
  description: The folder.
  returned: always
  type: str
"""

import os
import re
import shutil
import tarfile
import traceback
from collections.abc import Callable
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule, missing_required_lib
from ansible.module_utils.private_environment import take_environment

try:
    from ansible.module_utils.release_builder import BuildError, build

    MISSING = None
except ImportError:
    MISSING = traceback.format_exc()

#: A digest of its content, and the Python that it is built for.
RELEASE_NAME = re.compile(r"[0-9a-f]{8,}-py[\w.-]+")


def is_release(folder: Path) -> bool:
    """Return whether a build made a directory, complete or not. The first version of this project wrote no release.json."""
    has_manifest = (folder / "release.json").is_file() or (folder / ".complete").is_file()
    return not folder.is_symlink() and has_manifest and (folder / "runtime").is_dir() and bool(RELEASE_NAME.fullmatch(folder.name))


def choose(path: Path, link: Path, check: bool, warn: Callable[[str], None] = print) -> bool:
    """Let a link lead to a release's environment, and remove the releases beside it but the latest; tell whether anything was to do.

    Args:
        path: folder of the release.
        link: the link; it is relative, and replaced in one step.
        check: only find what would be done.
        warn: receives a message for each removed release.

    Raises:
        OSError: if the link cannot be written, or a folder not removed.
    """
    target = os.path.relpath(path / "venv", link.parent)
    others = [folder for folder in path.parent.glob("[!.]*/") if folder != path and is_release(folder)]
    stale = sorted(others, key=lambda folder: ((folder / ".complete").exists(), folder.stat().st_mtime))[:-1]
    differs = not link.is_symlink() or os.readlink(link) != target
    if not check:
        if differs:
            new = link.with_name(f".{link.name}.new")
            new.unlink(missing_ok=True)
            new.symlink_to(target)
            new.replace(link)
        for folder in stale:
            shutil.rmtree(folder)
            warn(f"Removed the old release {folder}")
    return differs or bool(stale)


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "path": {"type": "path", "required": True},
            "archive": {"type": "path", "required": True},
            "group": {"type": "str", "default": "root"},
            "mode": {"type": "str", "default": "0750"},
            "note": {"type": "str", "default": "", "no_log": False},
            "python": {"type": "str", "default": "python3"},
            "uv": {"type": "str", "default": ""},
            "packages": {"type": "list", "elements": "str", "default": []},
            "environment": {"type": "dict", "default": {}, "no_log": True},
            "link": {"type": "path"},
        },
        supports_check_mode=True,
    )
    if MISSING:
        module.fail_json(msg=missing_required_lib("packaging"), exception=MISSING)
    environment = take_environment(module)
    path, link = Path(module.params["path"]), module.params["link"]
    changed = not (path / ".complete").exists()
    try:
        if changed and not module.check_mode:
            options = {name: module.params[name] for name in ("packages", "python", "uv", "group", "mode", "note")}
            for warning in build(path, Path(module.params["archive"]), environment=environment, warn=module.warn, **options):
                module.warn(warning)
        if link:
            changed |= choose(path, Path(link), module.check_mode, module.warn)
    except (BuildError, OSError, tarfile.TarError) as error:
        module.fail_json(msg=f"cannot build the release, and nothing was switched: {error}")
    module.exit_json(changed=changed, path=str(path))


if __name__ == "__main__":
    main()
