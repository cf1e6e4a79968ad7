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
  commit:
    description: >-
      The result C(commit) of an earlier run. Unless it is empty or dirty, that commit is packed instead of I(version), or instead of the
      files in a local I(source).
    type: str
    default: ""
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
left_out:
  description: Files that were excluded because they usually contain secrets, although the application may read them.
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

import contextlib
import fcntl
import fnmatch
import gzip
import hashlib
import io
import json
import os
import subprocess
import tarfile
import tempfile
import tomllib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from packaging.requirements import Requirement
from packaging.version import Version

from ..module_utils.builds import exclusions, lock_file, pins, recorded_commit, wheels
from ..module_utils.builds.build_system import builders, is_no_package, pyproject
from ..module_utils.builds.logins import variables_of_git, without_repository_logins
from ..module_utils.builds.required_python import required_python
from ..module_utils.builds.requirements_file import (
    INDEX_OPTIONS,
    RUNTIME_EXTRAS,
    SOURCE,
    BadRequirements,
    Line,
    check_hashes,
    conflicting_extras,
    conflicts,
    logical_lines,
    needs_of,
    parse,
    project_name,
    read,
    unpinned,
    without_logins,
)
from ..module_utils.host.generated import create_ignored
from ..module_utils.host.private_environment import take_environment

#: Time of every packed file, in seconds since 1970: 1 January 2000. Wheels, being zip files, refuse times before 1980.
PACKED_TIME = 946_684_800

#: Files that usually hold secrets, and endings of those that are there to be copied.
DOTENV = (".env", ".env.*")
SAMPLES = (".example", ".sample", ".template", ".dist")
#: Options that are lists of texts.
LISTS = ("exclude", "include", "python_path", "extras", "groups", "vendor", "state_paths")
#: Never part of a release, unless asked for: version control, caches, environments, and those files.
ALWAYS_EXCLUDED = (
    ".git", ".hg", ".svn", "__pycache__", "*.pyc", ".venv", "venv", ".tox", ".nox", *DOTENV, ".mypy_cache",
    ".pytest_cache", ".ruff_cache", "node_modules", "*.egg-info", ".DS_Store",
)  # fmt: skip


def git(folder: Path, *arguments: str | Path, variables: Mapping[str, str] | None = None) -> list[str]:
    """Return what a git command prints about a folder, split at its NUL characters; `variables` are those of git (GIT_*) that it gets.

    Raises:
        OSError: if there is no git, or it fails.
    """
    # Called from a hook, git would have named another repository in these. The folder may be another user's; no program that
    # its settings name is run.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    environment |= {"LC_ALL": "C", "GIT_OPTIONAL_LOCKS": "0", **(variables or {})}
    command: list[str | Path] = ["git", "-C", folder, "-c", "safe.directory=*", "-c", "core.fsmonitor=false", *arguments]
    completed = subprocess.run(command, env=environment, capture_output=True, check=False)  # noqa: S603
    if completed.returncode:
        raise OSError(f"git in {folder}: {os.fsdecode(completed.stderr).strip()}")
    return [name for name in os.fsdecode(completed.stdout).split("\0") if name]


def fetch(repository: str, version: str, folder: Path) -> None:
    """Check out a version of a repository, with its submodules, in a folder that is there for nothing else.

    Args:
        repository: Its address. No process shows a login in it.
        version: A branch, tag or commit, or HEAD.
        folder: Created unless it is there.

    Raises:
        OSError: if git cannot read the repository, or it has no such version.
    """
    address = f"git+{repository}"
    # How its user gets there (GIT_SSH_COMMAND), and not what a hook has.
    own = {name: value for name, value in os.environ.items() if name.startswith(("GIT_SSH", "GIT_SSL", "GIT_ASKPASS", "GIT_CONFIG_"))}
    variables = {"GIT_TERMINAL_PROMPT": "0", **own, **variables_of_git(address, own)}
    plain = without_repository_logins(address).removeprefix("git+")
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    # What a git that was killed left, and what git waits for then.
    for lock in folder.glob(".git/**/*.lock"):
        lock.unlink()
    git(folder, "init", "--quiet")
    git(folder, "config", "remote.origin.url", plain)
    wanted = ["+HEAD:refs/fetched/HEAD"] if version == "HEAD" else ["+refs/heads/*:refs/fetched/*", "+refs/tags/*:refs/tags/*"]
    try:
        git(folder, "fetch", "--quiet", "--force", "--prune", "origin", *wanted, variables=variables)
    except OSError as error:
        raise OSError(
            f"{error}\nTo change only settings, set site_keep_release (--keep-release). Only a new host needs the source."
        ) from None
    for name in (f"refs/fetched/{version}", f"refs/tags/{version}", version):
        with contextlib.suppress(OSError):
            commit = git(folder, "rev-parse", "--verify", "--quiet", f"{name}^{{commit}}")[0].strip()
            break
    else:
        raise OSError(f"{plain} has no branch, tag or commit named {version}")
    git(folder, "checkout", "--quiet", "--force", "--detach", commit, variables=variables)
    git(folder, "submodule", "--quiet", "sync", "--recursive")
    git(folder, "submodule", "--quiet", "update", "--init", "--recursive", "--force", variables=variables)
    # Submodules that it no longer has.
    git(folder, "clean", "--quiet", "-ffd")


def subdirectory_of(checkout: Path, name: str) -> Path:
    """Return a directory in a checkout; the checkout itself if the name is empty.

    Raises:
        OSError: if it does not exist, or is a link that leaves the checkout.
    """
    directory = checkout / name
    if not directory.is_dir() or not directory.resolve().is_relative_to(checkout.resolve()):
        raise OSError(f"this version of the repository has no directory {name}. Correct #subdirectory= in celery_app_source")
    return directory


def names_of(folder: Path) -> set[str]:
    """Return the names, relative to a folder, of what git would keep of it; a repository in it has a `/` at its end.

    That is all that is tracked, and all else that no .gitignore names. In a folder that is in no repository, or that the
    repository around it ignores as a whole, only the folder's own .gitignore files count.

    Raises:
        OSError: if there is no git, or it fails.
    """
    others = ("ls-files", "-z", "--others", "--exclude-standard")
    try:
        # Without a work tree around it, git fails.
        top, _, prefix = git(folder, "rev-parse", "--show-toplevel", "--show-prefix")[0].rstrip("\n").partition("\n")
    except OSError as error:
        if "not a git repository" not in str(error) and "must be run in a work tree" not in str(error):
            raise
        top = prefix = ""
    if prefix:
        with contextlib.suppress(OSError):
            git(Path(top), "check-ignore", "--quiet", "--", prefix.rstrip("/"))
            top = ""
    if not top:
        with tempfile.TemporaryDirectory() as empty:
            git(folder, "init", "--quiet", "--bare", empty)
            return set(git(folder, f"--git-dir={empty}", "--work-tree=.", *others))
    tracked = [entry.partition("\t") for entry in git(folder, "ls-files", "-z", "--stage")]
    return {f"{name}/" if mode.startswith("160000") else name for mode, _, name in tracked} | set(git(folder, *others))


def files_of(folder: Path, exclude: tuple[str, ...], top: Path | None = None) -> Iterator[Path]:
    """Yield the files and links of a folder that git would keep, in a fixed order, without what is excluded.

    Raises:
        FileNotFoundError: if the folder does not exist.
        OSError: if git cannot tell what is in it.
    """
    if not folder.is_dir():
        raise FileNotFoundError(f"the directory {folder} does not exist")
    for name in sorted(names_of(folder), key=lambda name: name.split("/")):
        path, parts = folder / name, Path(name).parts
        if exclusions.is_excluded(path.relative_to(top or folder), exclude):
            continue
        # Tracked, but replaced by a link to elsewhere.
        if any(parent.is_symlink() for parent in list(path.parents)[: len(parts) - 1]):
            continue
        if not name.endswith("/"):
            if path.is_file() or path.is_symlink():
                yield path
        elif (path / ".git").exists():
            yield from files_of(path, exclude, top or folder)
        elif path.exists():
            raise OSError(f"the submodule {path} is not checked out. Run: git -C {folder} submodule update --init --recursive")


def included(folder: Path, include: tuple[str, ...], exclude: tuple[str, ...]) -> Iterator[Path]:
    """Yield the files of a folder that are asked for by name, or by their path in it; not from what is excluded."""
    for parent, folders, files in os.walk(folder) if include else ():
        folders[:] = [name for name in folders if not exclusions.is_excluded(Path(parent, name).relative_to(folder), exclude)]
        for path in (Path(parent, name) for name in files):
            if any(fnmatch.fnmatch(path.name, one) or fnmatch.fnmatch(str(path.relative_to(folder)), one) for one in include):
                yield path


def environment_files(folder: Path, packed: Iterable[Path], exclude: Iterable[str] = ()) -> list[str]:
    """Return the .env files that lie beside the packed files and were left out, except samples and those that `exclude` names."""
    packed = set(packed)
    folders = {folder} | {parent for path in packed for parent in path.parents if parent.is_relative_to(folder)}
    found = {path for one in folders for pattern in DOTENV for path in one.glob(pattern) if path.is_file()}
    names = (path.relative_to(folder) for path in found - packed if path.suffix not in SAMPLES)
    return sorted(str(name) for name in names if not exclusions.is_excluded(name, exclude))


def chosen_files(source: Path, exclude: tuple[str, ...] = (), include: tuple[str, ...] = (), private: Iterable[str] = ()) -> list[Path]:
    """Return the files and links of an application that are deployed, in a fixed order.

    Raises:
        OSError: if git cannot tell what is in it.
    """
    files = set(files_of(source, (*ALWAYS_EXCLUDED, *exclude))) | set(included(source, include, (*ALWAYS_EXCLUDED, *exclude)))
    return sorted(files - exclusions.deployment_files(source, files, private), key=lambda path: path.parts)


def commit_of(source: Path, files: list[Path]) -> str:
    """Return the abbreviated commit of a directory, with `-dirty` if the files differ from it; '' if the commit has none of the files."""
    try:
        commit = git(source, "rev-parse", "--verify", "--quiet", "HEAD")[0].strip()
        entries = [entry.partition("\t") for entry in git(source, "ls-tree", "-r", "-z", "HEAD")]
    except OSError:
        return ""
    tracked = {source / name: about.split()[2] for about, _, name in entries}
    submodules = {source / name for about, _, name in entries if about.split()[1] == "commit"}
    own = [path for path in files if submodules.isdisjoint(path.parents)]
    if tracked.keys().isdisjoint(own):
        return ""

    # `git status` would run the clean filters that the repository's configuration names.
    def blob(path: Path) -> str:
        content = os.fsencode(os.readlink(path)) if path.is_symlink() else path.read_bytes()
        return hashlib.new("sha1" if len(commit) == 40 else "sha256", b"blob %d\0%s" % (len(content), content)).hexdigest()

    packed = {module: [path for path in files if path.is_relative_to(module)] for module in submodules}
    clean = (
        all(map(os.path.lexists, tracked))
        and all(tracked.get(path) == blob(path) for path in own)
        and all(commit_of(module, inside) == tracked[module][:12] for module, inside in packed.items() if inside)
    )
    return commit[:12] if clean else f"{commit[:12]}-dirty"


def required(
    path: Path,
    source: Path,
    extras: Iterable[str] = (),
    groups: Iterable[str] = (),
    warn: Callable[[str], None] = print,
    member: str = "",
    environment: Mapping[str, str] | None = None,
) -> list[Line]:
    """Return the lines of a requirements file, or what a lock file is exported as; `warn` is told of what should be known.

    Raises:
        BadRequirements: if it cannot be deployed.
        OSError: if it cannot be read.
    """
    if not path.exists() and (others := [name for name in (*lock_file.NAMES, "pdm.lock") if (path.parent / name).exists()]):
        raise BadRequirements(f"{path} does not exist, but {others[0]} does. Set celery_app_requirements to the file to use")
    if path.name in lock_file.NAMES:
        return lock_file.requirements(path, source, list(extras), list(groups), warn, member, environment)
    if path.suffix == ".lock":
        raise BadRequirements(
            f"{path.name}: only {', '.join(lock_file.TOOLS)} and Pipfile.lock are supported. Export other lock files as requirements.txt"
        )
    lines = read(path, source)
    check_hashes(lines)
    extra = next((line for line in lines if "extra_index_url" in line.options), None)
    if extra and not any(" --hash" in line.text for line in lines):
        warn(
            f"{extra.origin} adds an extra index without requiring hashes, so anyone who can publish to either index can replace any "
            "package. Add hashes (pip-compile --generate-hashes), or use a single index that serves all packages (--index-url)."
        )
    return lines


def pinned(module: AnsibleModule, source: Path, runtime: Path, environment: Mapping[str, str]) -> tuple[list[Line], bool]:
    """Return the pins of the option `package`, and whether they are a complete lock. New pins are saved.

    Raises:
        BadRequirements: if they cannot be resolved, or do not match the requirements.
        OSError: if their file cannot be read or written.
    """
    requirements, python = module.params["package"]["requirements"], module.params["package"]["python"]
    path = Path(module.params["package"]["pins"])
    found = pins.current(path, requirements, python, runtime, environment)
    # Under a fixed name, so that the release's ID does not depend on the inventory's location.
    lines = parse(found.text, "pins", source) if found.is_generated else read(path, path)
    check_hashes(lines)
    pins.check_covered(requirements, lines, path)
    if found.is_new and python and not module.check_mode:
        pins.save(path, found.text)
        module.warn(f"The dependencies of {' '.join(requirements)} were pinned in {path}. Commit this file.")
    return lines, found.is_generated


def constraints_for(lines: list[Line], runtime: Path) -> str:
    """Return the versions that the runtime package is tested with, without the projects that the application chooses itself.

    What Celery needs was tested with one version of it, and is left to others.
    """
    own = {line.name for line in lines}
    celery = {Version(line.version) for line in lines if line.name == "celery" and line.version}
    files = [runtime / "constraints.txt"]
    files += [file for file in runtime.glob("constraints-celery-*.txt") if celery == {Version(file.stem.rpartition("-")[2])}]
    tested = [text for file in files for _, text in logical_lines(file.read_text())]
    return "".join(f"{text}\n" for text in tested if project_name(Requirement(text).name) not in own)


class Link(str):
    """Where a link leads, in place of a file's content."""

    __slots__ = ()


Content = Path | bytes | Link


def contents(
    source: Path,
    lines: list[Line],
    runtime: Path,
    files: list[Path],
    *,
    python_path: Iterable[str] = (),
    install: bool = True,
    state_paths: Iterable[str] = (),
    state: str = "",
    group: str = "",
    build_id: str = "",
    locked: bool = False,
    without_extras: Sequence[str] = (),
    build_commands: Sequence[str] = (),
    build_packages: Sequence[str] = (),
) -> Iterator[tuple[str, Content]]:
    """Yield the name and content of everything in a release."""
    if source.is_dir():
        kept = [source / path for path in state_paths]
        if not files:
            yield "app/.keep", b""
        for path in files:
            if not any(path.is_relative_to(one) for one in kept):
                yield f"app/{path.relative_to(source)}", path
        for one in kept:
            inside = one.relative_to(source)
            yield f"app/{inside}", Link(f"{state}/{inside}")
    else:
        yield "app/.keep", b""
        yield f"wheels/{source.name}", source
    for path in files_of(runtime, (*ALWAYS_EXCLUDED, "tests")):
        yield f"runtime/{path.relative_to(runtime)}", path

    def text(kept: Iterable[Line]) -> bytes:
        return "".join(f"{line.text}  # {line.origin}\n" for line in kept).encode()

    yield "requirements.txt", text(line for line in lines if not line.is_constraint)
    yield "constraints.txt", text(line for line in lines if line.is_constraint)
    yield "indexes.txt", text(line for line in lines if line.options and set(line.options) <= set(INDEX_OPTIONS))
    yield "runtime-constraints.txt", constraints_for(lines, runtime).encode()
    required = any(line.address == SOURCE for line in lines)
    project = source.is_dir() and builders(source) is not None
    manifest = {"python_path": list(python_path), "install": install and not required and project, "group": group}
    optional = {"build_id": build_id, "locked": locked, "without_extras": without_extras, "build_commands": build_commands}
    optional |= {"build_packages": sorted(build_packages)}
    yield "release.json", json.dumps(manifest | {name: value for name, value in optional.items() if value}).encode()


def pack(entries: Iterable[tuple[str, Content]]) -> bytes:
    """Return a tar archive that depends on nothing but names, contents, links and the executable bit."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name, content in entries:
            info = tarfile.TarInfo(name)
            info.mode = 0o644
            info.mtime = PACKED_TIME
            if isinstance(content, Path) and content.is_symlink():
                content = Link(content.readlink())
            if isinstance(content, Link):
                info.type, info.linkname = tarfile.SYMTYPE, content
                archive.addfile(info)
                continue
            if isinstance(content, Path):
                info.mode = 0o755 if content.stat().st_mode & 0o100 else 0o644
                content = content.read_bytes()
            info.size = len(content)
            archive.addfile(info, io.BytesIO(content))
    return buffer.getvalue()


def main() -> None:
    """Run the module."""
    lists = {name: {"type": "list", "elements": "str", "default": []} for name in (*LISTS, "build_commands", "build_packages")}
    lists |= {"private": {"type": "list", "elements": "path", "default": []}}
    paths = {name: {"type": "path", "required": True} for name in ("source", "requirements", "runtime", "dest")}
    more = {"install": {"type": "bool", "default": True}} | {name: {"type": "str", "default": ""} for name in ("state", "group")}
    more |= {name: {"type": "str", "default": ""} for name in ("commit", "subdirectory", "build_id", "member")}
    more |= {"environment": {"type": "dict", "default": {}, "no_log": True}}
    more |= {"repository": {"type": "str", "default": "", "no_log": True}, "version": {"type": "str", "default": "HEAD"}}
    package = {"requirements": {"type": "list", "elements": "str", "required": True}, "pins": {"type": "path", "required": True}}
    more |= {"package": {"type": "dict", "options": package | {"python": {"type": "str", "default": ""}}}}
    module = AnsibleModule(argument_spec=paths | lists | more, supports_check_mode=True)
    dest = Path(os.path.abspath(module.params["dest"]))
    create_ignored(dest, mode=0o755)
    # Runs for other environments have the same checkout, of another version, and write the same archives.
    with (dest / ".packing").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        work(module, dest)


def work(module: AnsibleModule, dest: Path) -> None:
    """Pack the application into a folder, and end the module."""
    repository = module.params["repository"]
    environment = take_environment(module, repository=repository)
    source, requirements, runtime = (Path(os.path.abspath(module.params[name])) for name in ("source", "requirements", "runtime"))
    exclude, include, python_path, extras, groups, targets, state_paths = (tuple(module.params[name]) for name in LISTS)
    if module.params["package"]:
        source = dest / "no-source"
        source.mkdir(exist_ok=True)
        requirements = source / "requirements.txt"
    if not repository and not source.exists():
        module.fail_json(msg=f"Cannot package the application: {source} does not exist. Check celery_app_source.")
    private, kept = module.params["private"], recorded_commit.is_complete(module.params["commit"]) and module.params["commit"]
    try:
        if repository:
            fetch(repository, kept or module.params["version"], source)
            source = subdirectory_of(source, module.params["subdirectory"])
        elif kept and commit_of(source, chosen_files(source, exclude, include, private)) != kept:
            source, requirements, *private = recorded_commit.check_out(git, kept, dest, source, requirements, *private)
        if module.params["package"]:
            (lines, locked), files = pinned(module, source, runtime, environment), []
        else:
            lines = required(requirements, source, extras, groups, module.warn, module.params["member"], environment)
            locked = requirements.name in lock_file.NAMES
            files = chosen_files(source, exclude, include, private) if source.is_dir() else []
            if warning := exclusions.ignored_settings(source, files, (*ALWAYS_EXCLUDED, *exclude), private):
                module.warn(warning)
            if exclude and source.is_dir():
                dropped = set(map(Path, names_of(source))) - {path.relative_to(source) for path in files}
                unexpected = [name for name in dropped if not exclusions.is_excluded(name, ALWAYS_EXCLUDED)]
                for warning in exclusions.nested_python_warnings(unexpected, exclude):
                    module.warn(warning)
        places = [(folder, "python_path") for folder in python_path]
        places += [(line.address.removeprefix(SOURCE).strip("/"), line.origin) for line in lines if line.address.startswith(SOURCE)]
        for folder, origin in places:
            if not any(path.is_relative_to(source / folder) for path in files):
                module.fail_json(msg=f"Cannot package the application: {origin}: no file in {source / folder} would be deployed")
        without_extras = conflicting_extras(lines, runtime)
        needs = needs_of(runtime, [name for name in RUNTIME_EXTRAS if name not in without_extras])
        if found := conflicts(lines, needs):
            told = "; ".join(found)
            module.fail_json(
                msg=f"The application pins versions that the runtime package does not support: {told} (runtime/pyproject.toml)"
            )
        vendor: list[tuple[str, Path]] = []
        if targets:
            built_by = [*(builders(runtime) or []), *((builders(source) or []) if source.is_dir() and module.params["install"] else [])]
            tested = constraints_for(lines, runtime)
            folder = wheels.gather(lines, [*needs, *built_by], tested, targets, dest, environment, locked, module.params["build_id"])
            vendor = [(f"vendor/{path.name}", path) for path in sorted(folder.iterdir())]
            # Where packages are is no question any more.
            lines = [line for line in lines if not set(line.options) & set(INDEX_OPTIONS)]
        options: dict[str, Any] = {"python_path": python_path, "state_paths": state_paths, "without_extras": without_extras}
        options |= {name: module.params[name] for name in ("install", "state", "group", "build_id", "build_commands", "build_packages")}
        # A login is no part of the name: that of a job in CI is another one each time.
        plain = [replace(line, text=without_logins(line.text)) for line in lines]
        release = hashlib.sha256(pack(contents(source, plain, runtime, files, **options))).hexdigest()[:12]
        # The origins of the lines already tell a lock apart, so this need not change the name.
        options["locked"] = locked
        commit = commit_of(source, files) if files else ""
        installed = any(line.address == SOURCE for line in lines) or (module.params["install"] and builders(source) is not None)
        python = required_python(source, requirements, lines, installed=installed)
    except (BadRequirements, OSError, tomllib.TOMLDecodeError) as error:
        module.fail_json(msg=f"Cannot package the application: {error}{recorded_commit.advice(kept) if kept else ''}")

    archive = dest / (f"{release}-{folder.name}.tar.gz" if vendor else f"{release}.tar.gz")
    # A cache on the controller, so written in check mode too: the check can then look at the release.
    if not archive.exists() or plain != lines:
        partial = archive.with_suffix(".partial")
        # The application's code is for its owner only, here too.
        partial.touch(mode=0o600)
        partial.write_bytes(gzip.compress(pack([*contents(source, lines, runtime, files, **options), *vendor]), mtime=0))
        partial.rename(archive)
    may_install = module.params["install"] and source.is_dir() and not any(line.address == SOURCE for line in lines)
    if may_install and builders(source) is None and "project" in pyproject(source) and not is_no_package(source):
        # pip would take setuptools, which refuses a folder with several packages; uv leaves it, too.
        module.warn(
            f"{source} is not installed as a package, because its pyproject.toml has [project] but no [build-system]. Its version "
            "metadata and entry points are unavailable. Add a [build-system] table, or set celery_app_install: false if you do not need "
            "them."
        )
    left_out = environment_files(source, files, exclude) if source.is_dir() else []
    if left_out:
        module.warn(
            f"These files in {source} were not deployed, because they usually contain secrets: {', '.join(left_out)}. Move their values "
            "to celery_app_environment or celery_app_credentials, or list the files in celery_app_include to deploy them."
        )
    module.exit_json(
        changed=False, id=release, commit=commit, archive=str(archive), unpinned=unpinned(lines), left_out=left_out, required_python=python
    )


if __name__ == "__main__":
    main()
