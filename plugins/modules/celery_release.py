#!/usr/bin/python
"""Ansible module `celery_release`: pack an application for its hosts, reproducibly. Runs on the controller."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_release
short_description: Package a Celery application and the runtime package as one release archive (internal)
description:
  - Runs on the controller, and requires Git. The archive is reproducible, so its hash identifies the release.
  - Untracked files that match a .gitignore are excluded, whether or not the directory is a Git repository.
  - Requirements files may use pip's syntax. Unsupported lines are rejected with their file name and line number.
options:
  source:
    description: Directory or wheel of the application.
    type: path
    required: true
  repository:
    description: The URL of a Git repository, which may include credentials. The module clones or updates it in I(source).
    type: str
    default: ""
  version:
    description: Branch, tag or commit of I(repository).
    type: str
    default: HEAD
  copy:
    description: >-
      A release that was copied from a host. Nothing is packed. Its archive gets the logins of the current requirements, if it needs any.
    type: dict
    suboptions:
      archive: {description: The path of the archive., type: path, required: true}
      id: {description: The release's ID., type: str, required: true}
  subdirectory:
    description: The application's directory in I(repository), if it is not the root. Only this directory is packaged.
    type: str
    default: ""
  requirements:
    description:
      - Requirements file. Files that it includes (C(-r), C(-c)) are packed with it.
      - Alternatively, a lock file (C(uv.lock), C(poetry.lock) or C(Pipfile.lock)), which is checked and read on the controller.
    type: path
    required: true
  package:
    description: An application from a package index. If it is given, I(source) and I(requirements) are ignored.
    type: dict
    suboptions:
      requirements:
        description: The application's packages, such as C(pretalx==2026.2.1).
        type: list
        elements: str
        required: true
      pins:
        description: >-
          The requirements file that pins them. The module writes it if it is missing, or if it wrote it for other requirements or a newer
          Python. It writes nothing in check mode, or if I(package.python) is empty.
        type: path
        required: true
      python:
        description: The lowest Python version of the hosts, such as C(3.11).
        type: str
        default: ""
  runtime:
    description: Directory of the runtime package.
    type: path
    required: true
  dest:
    description: Directory that the archive is written to.
    type: path
    required: true
  exclude:
    description: Glob patterns of files and directories in I(source) to exclude. A pattern with a slash is a path from the top.
    type: list
    elements: str
    default: []
  private:
    description: Paths that are never packaged. Inventories, vaults, CA keys, backups and lab state are recognized without it.
    type: list
    elements: path
    default: []
  build_commands:
    description: Commands that the host runs in the source before the release is used. Changing them creates a new release.
    type: list
    elements: str
    default: []
  member:
    description: The member of a uv workspace whose dependencies are exported from the lock file.
    type: str
    default: ""
  include:
    description: Glob patterns of files in I(source) to include even if a .gitignore or this module would exclude them.
    type: list
    elements: str
    default: []
  python_path:
    description: Additional directories in I(source) to add to the import path.
    type: list
    elements: str
    default: []
  extras:
    description: The project's extras to export from the lock file.
    type: list
    elements: str
    default: []
  groups:
    description: Additional dependency groups to export from the lock file.
    type: list
    elements: str
    default: []
  state_paths:
    description:
      - Directories and files in I(source) that the application writes to. In the release, each becomes a symbolic link to the same name
        under I(state). Their contents are not packaged.
    type: list
    elements: str
    default: []
  state:
    description: The directory on the host that the links of I(state_paths) point into.
    type: str
    default: ""
  group:
    description: >-
      The group that may read the release on the host. Changing it creates a new release, so that old and new services can both run.
    type: str
    default: ""
  build_id:
    description: Any text. Changing it creates a new release, whose dependencies are installed again instead of being reused.
    type: str
    default: ""
  build_packages:
    description: The Debian packages that the host installs for the build. Changing them creates a new release.
    type: list
    elements: str
    default: []
  vendor:
    description:
      - The Python versions and architectures of hosts without access to a package index (C(3.11.2-x86_64)). All required wheels are
        downloaded on the controller and added to the archive. They do not affect the release's name.
    type: list
    elements: str
    default: []
  environment:
    description: Environment variables for pip when it downloads wheels. Their values never appear in the result.
    type: dict
    default: {}
  install:
    description: Whether the host installs I(source) into the virtual environment. Ignored if the source is not a buildable project.
    type: bool
    default: true
author: Celery Platform
"""

RETURN = r"""
id:
  description: The first 12 hexadecimal digits of the SHA-256 of the packaged content.
  returned: always
  type: str
commit:
  description: >-
    The first 12 digits of the source's Git commit, followed by C(-dirty) if the packaged files differ from it. Empty if Git tracks none of
    them. It does not affect I(id).
  returned: always
  type: str
archive:
  description: Path of the archive.
  returned: always
  type: str
unpinned:
  description: Requirements without an exact version, each with file and line.
  returned: always
  type: list
build_packages:
  description: The Debian packages that the build needs.
  returned: always
  type: list
required_python:
  description: The Python versions that the application supports, for M(celery_platform.stack.check_python).
  returned: always
  type: dict
  contains:
    constraints:
      description: >-
        One entry for each constraint in pyproject.toml, uv.lock or the wheel's metadata. It has the C(file), the constraint's C(text), the
        equivalent PEP 440 C(specifiers), and whether it is C(enforced) by pip.
      type: list
      elements: dict
    markers:
      description: The distinct environment markers of the requirements. An empty string stands for requirements without a marker.
      type: list
      elements: str
    wheels:
      description: For each compiled package in uv.lock that is always required, specifiers for the Python versions that have a wheel.
      type: dict
"""

import dataclasses
import os
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host.private_environment import take_environment
from ..module_utils.sources.copies import prepare_copy
from ..module_utils.sources.dependencies import Package
from ..module_utils.sources.packing import PackingError, Request, pack_release

PATHS = ("source", "requirements", "runtime", "dest")
TEXTS = ("subdirectory", "member", "state", "group", "build_id")
LISTS = ("exclude", "include", "python_path", "extras", "groups", "vendor", "state_paths", "build_commands", "build_packages")
ARGUMENTS: dict[str, dict[str, Any]] = {
    **{name: {"type": "path", "required": True} for name in PATHS},
    **{name: {"type": "str", "default": ""} for name in TEXTS},
    **{name: {"type": "list", "elements": "str", "default": []} for name in LISTS},
    "private": {"type": "list", "elements": "path", "default": []},
    "install": {"type": "bool", "default": True},
    "environment": {"type": "dict", "default": {}, "no_log": True},
    "repository": {"type": "str", "default": "", "no_log": True},
    "version": {"type": "str", "default": "HEAD"},
    "package": {
        "type": "dict",
        "options": {
            "requirements": {"type": "list", "elements": "str", "required": True},
            "pins": {"type": "path", "required": True},
            "python": {"type": "str", "default": ""},
        },
    },
}
COPY = {"type": "dict", "options": {"archive": {"type": "path", "required": True}, "id": {"type": "str", "required": True}}}


def request_of(module: AnsibleModule) -> Request:
    """Return the module's options, and keep the secrets among them out of its result."""
    options = {name: module.params[name] for name in ARGUMENTS}
    options["environment"] = take_environment(module, repository=options["repository"])
    for name in PATHS:
        options[name] = Path(os.path.abspath(options[name]))
    package = options["package"]
    if package:
        options["package"] = Package(package["requirements"], Path(package["pins"]), package["python"])
    return Request(**options)


def main() -> None:
    """Run the module."""
    module = AnsibleModule(argument_spec=ARGUMENTS | {"copy": COPY}, supports_check_mode=True)
    try:
        if copy := module.params["copy"]:
            release = prepare_copy(Path(copy["archive"]), copy["id"], request_of(module), module.warn)
        else:
            release = pack_release(request_of(module), module.warn, check_mode=module.check_mode)
    except PackingError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=False, **dataclasses.asdict(release))


if __name__ == "__main__":
    main()
