"""The steps that turn an application's source into the archive of a release."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from ..builds import kept_archive, lock_file, wheels
from ..builds.build_system import builders, is_no_package, pyproject
from ..builds.project_install import NAME_FILE
from ..builds.required_python import RequiredPython, required_python
from ..builds.requirements_file import (
    INDEX_OPTIONS,
    RUNTIME_EXTRAS,
    SOURCE,
    BadRequirements,
    Line,
    conflicting_extras,
    conflicts,
    needs_of,
    unpinned,
    without_logins,
)
from ..host.generated import create_ignored
from . import archive, commits, dependencies, repository, selection

Warn = Callable[[str], None]


class PackingError(Exception):
    """The application cannot be packed. The text is a message for the operator."""


@dataclass(frozen=True)
class Request:
    """The options of the action `celery_release`, which describes them. Paths are absolute."""

    source: Path
    requirements: Path
    runtime: Path
    dest: Path
    repository: str = field(default="", repr=False)
    version: str = "HEAD"
    subdirectory: str = ""
    package: dependencies.Package | None = None
    exclude: Sequence[str] = ()
    include: Sequence[str] = ()
    private: Sequence[str] = ()
    member: str = ""
    extras: Sequence[str] = ()
    groups: Sequence[str] = ()
    python_path: Sequence[str] = ()
    install: bool = True
    state_paths: Sequence[str] = ()
    state: str = ""
    group: str = ""
    build_id: str = ""
    build_commands: Sequence[str] = ()
    build_packages: Sequence[str] = ()
    vendor: Sequence[str] = ()
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)


@dataclass(frozen=True)
class PackedRelease:
    """The result of the action `celery_release`, which describes it."""

    id: str
    commit: str
    archive: str
    unpinned: list[str]
    required_python: RequiredPython
    build_packages: list[str]


@dataclass(frozen=True)
class Application:
    """The files and the requirements that go into a release."""

    files: list[Path]
    lines: list[Line]
    #: Whether the lines list every dependency.
    locked: bool
    #: The runtime package's extras that conflict with the lines.
    without_extras: Sequence[str] = ()


def pack_release(request: Request, warn: Warn, *, check_mode: bool = False) -> PackedRelease:
    """Write the archive of a release to `request.dest`. It is only a cache on the controller, so check mode writes it too.

    Raises:
        PackingError: if the source or its requirements cannot be read or deployed.
    """
    with _locked(request.dest):
        try:
            request = _obtain_source(request)
            application = _read_application(request, warn, check_mode)
            _check_directories(request, application)
            application = _fit_runtime(request, application)
            vendored = _gather_wheels(request, application)
            if vendored:
                application = _without_indexes(application)
            release = _describe(request, application, vendored)
        except (BadRequirements, OSError) as error:
            raise PackingError(f"Cannot package the application: {error}") from error
        _write_archive(release, request, application, vendored)
        _warn_of_omissions(request, application, warn)
    return release


def current_requirements(request: Request, warn: Warn) -> str:
    """Return the text of the source's requirements, with their logins. Raises PackingError if they cannot be read."""
    with _locked(request.dest):
        try:
            application = _read_application(_obtain_source(request), warn, check_mode=True)
        except (BadRequirements, OSError) as error:
            raise PackingError(f"Cannot read the application's requirements: {error}") from error
    return "\n".join(line.text for line in application.lines)


@contextlib.contextmanager
def _locked(dest: Path) -> Iterator[None]:
    """Exclude runs for other environments, which use the same checkout for another version, and write the same archives."""
    create_ignored(dest, mode=0o755)
    with (dest / ".packing").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _obtain_source(request: Request) -> Request:
    """Fetch or check out the source if necessary, and return the request with the paths of that copy."""
    if request.package:
        empty = request.dest / "no-source"
        empty.mkdir(exist_ok=True)
        request = replace(request, source=empty, requirements=empty / "requirements.txt")

    if request.repository:
        repository.fetch(request.repository, request.version, request.source)
        private = [*request.private, *repository.copies_of(request.private, request.repository, request.source)]
        return replace(request, source=repository.subdirectory_of(request.source, request.subdirectory), private=private)
    if not request.source.exists():
        raise PackingError(f"Cannot package the application: {request.source} does not exist. Check celery_app_source.")
    return request


def _read_application(request: Request, warn: Warn, check_mode: bool) -> Application:
    source = request.source
    if request.package:
        lines, locked = dependencies.pinned(request.package, source, request.runtime, request.environment, warn, may_save=not check_mode)
        return Application([], lines, locked)

    lines = dependencies.required(request.requirements, source, request.extras, request.groups, warn, request.member, request.environment)
    files = selection.chosen_files(source, request.exclude, request.include, request.private) if source.is_dir() else []
    for warning in selection.exclusion_warnings(source, files, request.exclude, request.private):
        warn(warning)
    return Application(files, lines, locked=request.requirements.name in lock_file.NAMES)


def _check_directories(request: Request, application: Application) -> None:
    """Check that the release has files in each directory that `python_path` or a requirement names."""
    directories = [(name, "python_path") for name in request.python_path]
    for line in application.lines:
        if line.address.startswith(SOURCE):
            directories.append((line.address.removeprefix(SOURCE).strip("/"), line.origin))
    for name, origin in directories:
        directory = request.source / name
        if not any(path.is_relative_to(directory) for path in application.files):
            raise PackingError(f"Cannot package the application: {origin}: no file in {directory} would be deployed")


def _fit_runtime(request: Request, application: Application) -> Application:
    """Leave out the runtime package's extras that conflict with the application's pins, and check its other requirements."""
    application = replace(application, without_extras=conflicting_extras(application.lines, request.runtime))
    found = conflicts(application.lines, _runtime_requirements(request, application))
    if found:
        raise PackingError(
            f"The application pins versions that the runtime package does not support: {'; '.join(found)} (runtime/pyproject.toml)"
        )
    return application


def _runtime_requirements(request: Request, application: Application) -> list[str]:
    extras = [name for name in RUNTIME_EXTRAS if name not in application.without_extras]
    return needs_of(request.runtime, extras)


def _gather_wheels(request: Request, application: Application) -> Path | None:
    """Return a directory with the wheels for hosts without a package index; None if there are no such hosts."""
    if not request.vendor:
        return None
    needed = _runtime_requirements(request, application)
    needed += builders(request.runtime) or []
    if request.install and request.source.is_dir():
        needed += builders(request.source) or []
    tested = dependencies.constraints_for(application.lines, request.runtime)
    return wheels.gather(
        application.lines, needed, tested, request.vendor, request.dest, request.environment, application.locked, request.build_id
    )


def _without_indexes(application: Application) -> Application:
    lines = [line for line in application.lines if set(line.options).isdisjoint(INDEX_OPTIONS)]
    return replace(application, lines=lines)


def _without_logins(application: Application) -> Application:
    lines = [replace(line, text=without_logins(line.text)) for line in application.lines]
    return replace(application, lines=lines)


def _directory_name(request: Request) -> str:
    if request.repository and not request.subdirectory:
        return repository.clone_name(request.repository)
    return request.source.resolve().name


def _entries(request: Request, application: Application, directory_name: str = "") -> Iterator[archive.Entry]:
    return archive.contents(
        request.source,
        application.lines,
        request.runtime,
        application.files,
        python_path=request.python_path,
        install=request.install,
        state_paths=request.state_paths,
        state=request.state,
        group=request.group,
        build_id=request.build_id,
        locked=application.locked,
        without_extras=application.without_extras,
        build_commands=request.build_commands,
        build_packages=request.build_packages,
        directory_name=directory_name,
    )


def _release_id(request: Request, application: Application) -> str:
    # Leave logins out of the ID, because each CI job has a new login. Leave `locked` out too, because the lines' origins already imply it.
    identifying = replace(_without_logins(application), locked=False)
    return hashlib.sha256(archive.pack(_entries(request, identifying))).hexdigest()[:12]


def _describe(request: Request, application: Application, vendored: Path | None) -> PackedRelease:
    release_id = _release_id(request, application)
    name = release_id
    if vendored and any(vendored.iterdir()):
        name += f"-{vendored.name}"
    origins = {request.source / line.origin.rpartition(":")[0] for line in application.lines}
    requirements = {path.resolve() for path in (request.requirements, *origins) if path.is_file()}
    unpacked = requirements.difference(application.files)
    commit = commits.commit_of(request.source, application.files, unpacked) if application.files else ""
    is_installed = archive.requires_source(application.lines) or (request.install and builders(request.source) is not None)
    return PackedRelease(
        id=release_id,
        commit=commit,
        archive=str(request.dest / f"{name}.tar.gz"),
        unpinned=unpinned(application.lines),
        required_python=required_python(request.source, request.requirements, application.lines, installed=is_installed),
        build_packages=list(request.build_packages),
    )


def _write_archive(release: PackedRelease, request: Request, application: Application, vendored: Path | None) -> None:
    path = Path(release.archive)
    # Reuse an existing archive only if it has no logins, which may have expired, and if the files that the release's ID ignores are
    # current.
    has_logins = _without_logins(application) != application
    name = _directory_name(request)
    if path.exists() and not has_logins:
        kept = kept_archive.read(path, archive.REQUIRED_PYTHON, NAME_FILE)
        if archive.REQUIRED_PYTHON in kept and kept.get(NAME_FILE, name) == name:
            return
    entries = list(_entries(request, application, name))
    entries.append((archive.REQUIRED_PYTHON, json.dumps(release.required_python).encode()))
    if vendored:
        entries += [(f"vendor/{wheel.name}", wheel) for wheel in sorted(vendored.iterdir())]
    archive.write(path, entries)


def _warn_of_omissions(request: Request, application: Application, warn: Warn) -> None:
    source = request.source
    if not source.is_dir():
        return
    may_install = request.install and not archive.requires_source(application.lines)
    # Warn instead of installing a project without [build-system]. pip would build it with setuptools, which refuses a directory with
    # several packages. uv does not install such a project either.
    if may_install and builders(source) is None and "project" in pyproject(source) and not is_no_package(source):
        warn(
            f"{source} is not installed as a package, because its pyproject.toml has [project] but no [build-system]. Its version "
            "metadata and entry points are unavailable. Add a [build-system] table, or set celery_app_install: false if you do not need "
            "them."
        )
    left_out = selection.environment_files(source, application.files, request.exclude)
    if left_out:
        warn(
            f"These files in {source} were not deployed, because they usually contain secrets: {', '.join(left_out)}. Move their values "
            "to celery_app_environment or celery_app_credentials, or list the files in celery_app_include to deploy them."
        )
