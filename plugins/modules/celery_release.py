"""Documentation of the action plugin `celery_release`."""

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
