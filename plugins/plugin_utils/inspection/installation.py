"""Installs an application into a temporary virtual environment on the controller."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path

from ansible_collections.celery_platform.stack.plugins.module_utils.builds import host_configuration, lock_file, pins, wheels
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_system import builders, pyproject
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.requirements_file import (
    SOURCE,
    BadRequirements,
    needs_of,
    parse,
    project_name,
    unpinned,
    without_logins,
)
from ansible_collections.celery_platform.stack.plugins.modules import celery_release
from ansible_collections.celery_platform.stack.plugins.plugin_utils import paths
from ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.sources import application_source, requirements_in
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.version import Version

from . import native

RUNTIME = paths.ROOT / "runtime"
#: The Python of each supported Debian release, oldest first.
DEBIAN_PYTHONS = {"3.11": "Debian 12", pins.DEFAULT_PYTHON: "Debian 13"}
#: In order of preference.
REQUIREMENTS_FILES = (*lock_file.TOOLS, "requirements.txt", "requirements/production.txt", "requirements/prod.txt", "requirements/base.txt")
SSH_USER = re.compile(r"(git\+)?ssh://[\w.-]+@")


class InspectionError(Exception):
    """The source cannot be inspected. The message is for the operator."""


@dataclass
class Installation:
    """An application in a temporary directory."""

    #: Holds `venv`, and a copy of the source that the application may write to.
    work: Path
    name: str
    #: The value for `celery_app_source`.
    source: str
    is_package: bool
    #: The source's own file with pins, if it has a usable one.
    requirements_file: str = ""
    #: The pins that were resolved for it otherwise.
    pins: str = ""
    requires_python: str = ""
    #: The application's own Python files, and its console scripts with their modules.
    files: list[Path] = field(default_factory=list)
    scripts: dict[str, str] = field(default_factory=dict)
    #: The names of the packages that the pins list.
    packages: set[str] = field(default_factory=set)
    #: The package's extras that were not requested.
    extras: list[str] = field(default_factory=list)
    #: Why the application cannot be loaded, if that is already known.
    obstacle: str = ""
    undecided: list[str] = field(default_factory=list)

    @property
    def directory(self) -> Path:
        """The services' working directory."""
        return self.work / SOURCE

    @property
    def is_installed_as_package(self) -> bool:
        """Whether a deploy installs the application into its virtual environment."""
        return self.is_package or builders(self.directory) is not None

    def debian_pythons(self) -> list[str]:
        """Return the Debian Pythons that the application supports."""
        allowed = SpecifierSet(self.requires_python)
        return [version for version in DEBIAN_PYTHONS if any(allowed.contains(f"{version}.{patch}") for patch in range(30))]

    def uv(self, *arguments: str) -> str:
        """Run uv with pip's indexes. Return its error, or '' if it succeeds."""
        program, environment = wheels.uv_like_pip(os.environ, "", "cannot install the application")
        environment["PATH"] = f"{environment.get('PATH', os.defpath)}{os.pathsep}{Path(sys.executable).parent}"
        environment["VIRTUAL_ENV"] = str(self.work / "venv")
        more = host_configuration.uv_arguments(environment) if arguments[0] == "pip" else []
        done = subprocess.run(  # noqa: S603
            [program, "--quiet", *arguments, *more],
            cwd=self.work,
            env=environment,
            capture_output=True,
            text=True,
            errors="replace",
            stdin=subprocess.DEVNULL,
            check=False,
        )
        return " ".join(without_logins(done.stderr).split())[-600:] or "uv failed" if done.returncode else ""

    def create_environment(self) -> None:
        """Create the virtual environment, preferably with a Python that hosts have. uv may download one if none is installed."""
        installed = [("--no-python-downloads", f"--python={version}") for version in reversed(self.debian_pythons())]
        wanted = ",".join(filter(None, (f">={min(DEBIAN_PYTHONS)}", self.requires_python)))
        if all(self.uv("venv", "--no-project", *options, "venv") for options in (*installed, (f"--python={wanted}",))):
            self.obstacle = f"it requires Python {self.requires_python}, which this machine does not have"
            self.uv("venv", "--no-project", f"--python={sys.executable}", "venv")

    def install(self, text: str, *options: str) -> None:
        """Install the lines of a requirements file. A failure becomes the obstacle."""
        self.packages |= native.names_in(text)
        (self.work / "requirements.txt").write_text(native.with_binary_drivers(text))
        if error := self.uv("pip", "install", "--requirement=requirements.txt", *options):
            self.obstacle = self.obstacle or f"it cannot be installed on this machine: {error}"


def install(source: str, work: Path) -> Installation:
    """Install a directory, a Git repository or requirements. Relative paths start at the current directory.

    Raises:
        InspectionError: if the source is none of these, or its requirements cannot be resolved.
    """
    path, parts = Path(source).expanduser(), application_source(source)
    try:
        if parts["repository"]:
            celery_release.fetch(parts["repository"], parts["version"], work / "clone")
            name = parts["subdirectory"] or parts["repository"].removesuffix(".git")
            # Any other login may be a token, which does not belong in main.yml.
            shown = source if SSH_USER.match(source) else parts["shown"]
            found = _from_directory(celery_release.subdirectory_of(work / "clone", parts["subdirectory"]), shown, name, work)
            if shown != source:
                found.undecided.append("Source: the URL's login was left out. Add it to celery_app_source from the vault.")
            return found
        if path.is_dir():
            shown = source if source.startswith(("/", "~")) else os.path.relpath(path)
            return _from_directory(path.resolve(), shown, path.resolve().name, work)
        if not path.exists() and (requirements := requirements_in(source)):
            return _from_index(requirements, work)
    except (BadRequirements, OSError, ValueError) as error:
        raise InspectionError(f"Cannot inspect {parts['shown']}: {error}") from error
    raise InspectionError(
        f"Cannot inspect {parts['shown']}. Name a directory, a Git repository, or a requirement such as pretalx==2026.2.1."
    )


def _resolve(requirements: Sequence[str], pythons: Sequence[str]) -> tuple[str, str]:
    """Return the first of the Python versions for which the requirements resolve, and the pins."""
    try:
        return pythons[0], pins.resolve(requirements, pythons[0], RUNTIME, {})
    except BadRequirements:
        if len(pythons) == 1:
            raise
        return _resolve(requirements, pythons[1:])


def _from_index(requirements: list[str], work: Path) -> Installation:
    first = Requirement(requirements[0])
    if not first.specifier:
        _, newest = _resolve(requirements, [pins.DEFAULT_PYTHON])
        version = max(Version(line.version) for line in parse(newest, "pins", work) if line.name == project_name(first.name))
        requirements = [f"{requirements[0]}=={version}", *requirements[1:]]
    python, text = _resolve(requirements, [*DEBIAN_PYTHONS, "3.14"])
    found = Installation(work, first.name, " ".join(requirements), is_package=True, pins=text, requires_python=f">={python}")
    found.directory.mkdir()
    found.create_environment()
    # Without a matching interpreter, the files can still be searched.
    found.install(text, "--no-deps", *([f"--python-version={python}"] if found.obstacle else []))
    if found.obstacle and not any(work.glob("venv/lib/*/site-packages/*.dist-info")):
        found.install(requirements[0], "--no-deps", f"--python-version={python}")
    for package in metadata.distributions(path=[str(path) for path in work.glob("venv/lib/*/site-packages")]):
        name = project_name(package.name)
        # Some applications consist of several packages: apache-airflow-core, apache-airflow-providers-celery.
        if f"{name}-".startswith(f"{project_name(first.name)}-"):
            found.files += [Path(str(file.locate())) for file in package.files or () if file.suffix == ".py" and ".." not in file.parts]
        if name == project_name(first.name):
            found.requires_python = "".join(package.metadata.get_all("Requires-Python", []))
            found.extras = [extra for extra in package.metadata.get_all("Provides-Extra", []) if extra not in first.extras]
            found.scripts = {script.name: script.module for script in package.entry_points.select(group="console_scripts")}
    return found


def _dependencies(found: Installation) -> list[str]:
    """Return the dependencies that a project declares. Unless pyproject.toml lists them, the project is built to learn them."""
    project = pyproject(found.directory).get("project", {})
    if "dependencies" in project or not found.is_installed_as_package:
        return list(project.get("dependencies", []))
    if error := found.uv("pip", "install", "--no-deps", "--target=built", SOURCE):
        raise InspectionError(f"Cannot build {found.source} to read its dependencies: {error}")
    declared = [line for package in metadata.distributions(path=[str(found.work / "built")]) for line in package.requires or ()]
    return [line for line in declared if not re.search(r";.*\bextra\b", line)]


def _from_directory(source: Path, shown: str, name: str, work: Path) -> Installation:
    project = pyproject(source).get("project", {})
    found = Installation(work, project.get("name") or re.split("[/:]", name)[-1], shown, is_package=False)
    found.requires_python = project.get("requires-python", "")
    found.scripts = {script: target.partition(":")[0] for script, target in project.get("scripts", {}).items()}
    found.directory.mkdir()
    for file in celery_release.chosen_files(source):
        copy = found.directory / file.relative_to(source)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy, follow_symlinks=False)
        found.files += [copy] if copy.suffix == ".py" and copy.is_file() else []
    found.create_environment()
    own = next((file for file in REQUIREMENTS_FILES if (source / file).is_file()), "")
    lines = celery_release.required(source / own, source, warn=found.undecided.append) if own else []
    text = "".join(f"{line.text}\n" for line in lines if not line.is_constraint)
    (work / "constraints.txt").write_text("".join(f"{line.text}\n" for line in lines if line.is_constraint))
    if own and not unpinned(lines):
        found.requirements_file = own
    elif any(not line.requirement or line.is_constraint or line.requirement.url for line in lines):
        found.requirements_file = own
        found.undecided.append(f"Pins: {own} does not pin {unpinned(lines)[0]}. Pin every requirement, for example with uv pip compile.")
    else:
        wanted = [str(line.requirement) for line in lines] if own else _dependencies(found)
        python, resolved = _resolve(wanted, found.debian_pythons() or [pins.DEFAULT_PYTHON])
        text = pins.RECORD.sub("", resolved)
        origin = own or ("setup.py" if "project" not in pyproject(source) and (source / "setup.py").exists() else "pyproject.toml")
        found.pins = f"# Resolved from {origin} for Python {python} or later.\n{text}"
        found.undecided.append(f"Pins: the source has none, so they were resolved from {origin}. Update them when that file changes.")
    found.install(text, "--constraint=constraints.txt", *(["--no-deps"] if own in lock_file.TOOLS else []))
    installed = metadata.distributions(path=[str(path) for path in work.glob("venv/lib/*/site-packages")])
    present = {project_name(package.name) for package in installed}
    if missing := [need for need in needs_of(RUNTIME, ()) if project_name(Requirement(need).name) not in present]:
        found.install("\n".join(missing))
    if found.is_installed_as_package:
        found.install(SOURCE, "--no-deps")
    return found
