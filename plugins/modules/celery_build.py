#!/usr/bin/python
"""Ansible module `celery_build`: build the virtual environment of a release on its host."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_build
short_description: Build the virtual environment of a release that celery_release packaged (internal)
description:
  - Unpacks the archive, and installs the application's requirements and the runtime package in one pip resolution. The application's pins
    take precedence. Requirements with hashes are installed first, and are never replaced.
  - If a release alongside I(path) has the same dependencies, the module hard-links their files instead of installing them, and installs
    only the application's own packages. That needs neither a package index nor I(packages), unless the application's build does.
  - Building a package runs its code. On a host with systemd and the user C(celery-build), the build runs as that user, in a sandbox that
    can write only to the release.
  - Root's pip, uv and Git configuration applies to the build, even if the build user cannot read it or the files that it refers to.
  - If the archive includes wheels (C(vendor/)), no package index is contacted.
  - Finally runs C(pip check), and compares the installed versions with the pins. On a mismatch, the module fails and removes the directory.
    A finished release contains the file C(.complete).
options:
  path:
    description: The release directory. The virtual environment is built in place, and cannot be moved.
    type: path
    required: true
  archive:
    description: The path of the archive on this host. The module deletes it.
    type: path
    required: true
  src:
    description: A file on the controller to upload to I(archive).
    type: path
  group:
    description: Group of the directory.
    type: str
    default: root
  mode:
    description: Mode of the directory.
    type: str
    default: "0750"
  python:
    description: The Python interpreter on this host from which to create the virtual environment.
    type: str
    default: python3
  uv:
    description:
      - C(auto) installs the dependencies with the controller's uv, if that fits this host and would behave as pip does. It requires I(src).
        The executable is uploaded to C(/usr/local/lib/celery-platform-uv) when a build first needs it.
      - A path selects a uv on this host, unless pip's configuration or environment variables contain settings that uv does not read.
      - An empty string selects pip. The module also falls back to pip if uv fails.
    type: str
    default: ""
  controller_uv:
    description: Private. The action plugin fills in the version, platforms, checksum and upload of the controller's uv.
    type: dict
  packages:
    description:
      - Debian packages to install for the duration of the build. Newly installed packages and their dependencies are removed afterwards, or
        by the next build if this one is killed. Configuration files are not purged, and packages that were already installed are kept.
    type: list
    elements: str
    default: []
  environment:
    description: Environment variables for pip and its subprocesses. Secrets among their values never appear in the result.
    type: dict
    default: {}
  note:
    description: The text to write to C(.complete).
    type: str
    default: ""
  link:
    description:
      - A symbolic link to point at the release's virtual environment. Other releases are then removed, except the latest one, which
        services use until they restart. Without this option, another module activates the release.
    type: path
author: Celery Platform
"""

RETURN = r"""
path:
  description: The directory.
  returned: always
  type: str
built:
  description: Whether the release had to be built.
  returned: success
  type: bool
pip_reason:
  description: Why pip installed the dependencies although I(uv=auto).
  returned: if uv is unavailable, or could give another result than pip
  type: str
needs_uv:
  description: Asks the action plugin to upload uv and to run the module again.
  returned: with a failure, which the action plugin handles
  type: bool
"""

import os
import re
import shutil
import tarfile
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import missing_required_lib

from ..module_utils.host import pending_files
from ..module_utils.host.cache_expiry import remove_old_caches
from ..module_utils.host.private_environment import secret_values, take_environment, without_secrets
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.releases.failed_builds import record_failure

try:
    from ..module_utils.builds.build_errors import BuildError
    from ..module_utils.builds.managed_uv import ManagedUv, UploadNeeded
    from ..module_utils.builds.release_reuse import build
    from ..module_utils.builds.requirements_file import without_logins

    MISSING = None
except ImportError:
    MISSING = traceback.format_exc()

#: A digest of its content, and the Python that it is built for.
RELEASE_NAME = re.compile(r"[0-9a-f]{8,}-py[\w.-]+")


def is_release(folder: Path) -> bool:
    """Return whether a build made a directory, complete or not. The first version of this project wrote no release.json."""
    has_manifest = (folder / "release.json").is_file() or (folder / ".complete").is_file()
    return not folder.is_symlink() and has_manifest and (folder / "runtime").is_dir() and bool(RELEASE_NAME.fullmatch(folder.name))


def link_target(path: Path, link: Path) -> str:
    """Return the target with which a link leads to a release's environment."""
    return os.path.relpath(path / "venv", link.parent)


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
    target = link_target(path, link)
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
            # First, so that no later run uses the remains of an interrupted removal.
            (folder / ".complete").unlink(missing_ok=True)
            shutil.rmtree(folder)
            warn(f"Removed the old release {folder}")
    return differs or bool(stale)


def copy_privately(source: Path, target: Path) -> None:
    """Copy a file, and make it readable by this user alone: an archive may contain logins. Raises OSError."""
    target.unlink(missing_ok=True)
    with source.open("rb") as content, open(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as copy:
        shutil.copyfileobj(content, copy)


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        argument_spec={
            "path": {"type": "path", "required": True},
            "archive": {"type": "path", "required": True},
            "src": {"type": "path"},
            "group": {"type": "str", "default": "root"},
            "mode": {"type": "str", "default": "0750"},
            "note": {"type": "str", "default": "", "no_log": False},
            "python": {"type": "str", "default": "python3"},
            "uv": {"type": "str", "default": ""},
            "controller_uv": {"type": "dict"},
            "packages": {"type": "list", "elements": "str", "default": []},
            "environment": {"type": "dict", "default": {}},
            "link": {"type": "path"},
        },
        supports_check_mode=True,
    )
    environment = take_environment(module)
    if MISSING:
        module.fail_json(msg=missing_required_lib("packaging"), exception=MISSING)
    secrets = secret_values(environment)

    def warn(warning: str) -> None:
        module.warn(without_secrets(warning, secrets))

    path, link = Path(module.params["path"]), module.params["link"]
    changed = not (path / ".complete").exists()
    result: dict[str, Any] = {"path": str(path), "built": changed}
    if link and module.check_mode and (changed or Path(link).resolve() != (path / "venv").resolve()):
        result[pending_files.NAME] = [{"path": link, "state": "link", "target": link_target(path, Path(link))}]
    try:
        if changed and not module.check_mode:
            if module.params["src"]:
                copy_privately(Path(module.params["src"]), Path(module.params["archive"]))
            options = {name: module.params[name] for name in ("packages", "python", "uv", "group", "mode", "note")}
            if options["uv"] == "auto":
                options |= {"uv": "", "managed_uv": ManagedUv(**module.params["controller_uv"] or {})}
                options["explain_pip"] = lambda reason: result.update(pip_reason=without_secrets(reason, secrets))
            for warning in build(path, Path(module.params["archive"]), environment=environment, warn=warn, **options):
                warn(warning)
            # An application's switch removes the old caches, but a host with only monitoring tools has no switch.
            if link:
                remove_old_caches()
        if link:
            changed |= choose(path, Path(link), module.check_mode, module.warn)
    except UploadNeeded:
        module.fail_json(msg="The release was not built, because the uv that controller_uv describes is not on the host.", needs_uv=True)
    except (BuildError, OSError, tarfile.TarError) as error:
        # Releases that a link selects have no history.
        if not link:
            record_failure(path, without_logins(module.params["note"]))
        cause = without_secrets(str(error), secrets)
        module.fail_json(msg=f"Cannot build the release. The running services were not changed. Cause: {cause}")
    module.exit_json(changed=changed, **result)


if __name__ == "__main__":
    main()
