"""Installs an application into a temporary virtual environment on the controller."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from importlib import metadata
from itertools import product
from pathlib import Path

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.version import Version

from ...module_utils.builds import host_configuration, lock_file, pins, wheels
from ...module_utils.builds.build_system import builders, pyproject
from ...module_utils.builds.required_python import required_python
from ...module_utils.builds.requirements_file import (
    SOURCE,
    BadRequirements,
    Line,
    conflicts,
    needs_of,
    parse,
    project_name,
    unpinned,
    without_logins,
)
from ...modules import celery_release
from .. import paths
from ..values.sources import FRAGMENT, application_source, requirements_in
from . import entry_points, manifests, native, upgrades
from .database import Database
from .evidence import Evidence
from .evidence import read as read_evidence
from .questions import INIT, Answers, InspectionError, Obstacle, Question
from .search import SEARCHED, Candidate, Findings, search

RUNTIME = paths.ROOT / "runtime"
#: The Python of each supported Debian release, oldest first.
DEBIAN_PYTHONS = {"3.11": "Debian 12", pins.DEFAULT_PYTHON: "Debian 13"}
DEBIAN_PATCH_LEVELS = {"3.11": 2, pins.DEFAULT_PYTHON: 5}
#: The versions that `celery_app_python` can install, in order of preference.
OTHER_PYTHONS = ("3.12", "3.14", "3.15")
DECLARATIONS = ("pyproject.toml", "setup.py")
SSH_USER = re.compile(r"(git\+)?ssh://[\w.-]+@")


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
    pins_origin: str = "the package's metadata"
    #: The inventory's settings that select a part of the lock file.
    lock_settings: dict[str, object] = field(default_factory=dict)
    #: PEP 440 specifiers, with `|` between alternatives.
    requires_python: str = ""
    #: The application's own Python files, and its console scripts with their modules.
    files: list[Path] = field(default_factory=list)
    scripts: dict[str, str] = field(default_factory=dict)
    #: The names of the packages that the pins list.
    packages: set[str] = field(default_factory=set)
    #: The package's extras that were not requested.
    extras: list[str] = field(default_factory=list)
    #: Why the application cannot be loaded, if that is already known.
    failure: Obstacle | None = None
    #: The obstacles that do not prevent loading it.
    obstacles: list[Obstacle] = field(default_factory=list)
    #: Returns the obstacle for a problem that these requirements would solve.
    upgrade: Callable[[str, list[str]], Obstacle] = lambda problem, _: Obstacle(problem)
    #: The paths in the source that any attempt to load it has written to.
    written: list[str] = field(default_factory=list)
    undecided: list[str] = field(default_factory=list)
    answers: Answers = field(default_factory=Answers)
    evidence: Evidence = field(default_factory=Evidence)
    #: Candidates in other projects of the repository, which are not installed.
    elsewhere: list[Candidate] = field(default_factory=list)

    @cached_property
    def findings(self) -> Findings:
        """The result of searching the files."""
        return search(self.files, self.work if self.is_package else self.directory)

    @cached_property
    def candidates(self) -> list[Candidate]:
        """The possible entry points, the most likely first."""
        return entry_points.candidates(self.files, self.directory, self.findings, self.evidence, self.answers)

    def import_path(self, candidate: Candidate) -> list[Path]:
        """Return the directories that must be added to the import path for a candidate."""
        name = candidate.module.partition(".")[0]
        paths = (path for end in ("", ".py") for path in self.work.glob(f"venv/lib/*/site-packages/{name}{end}"))
        return [] if candidate.root == self.directory or (self.is_installed_as_package and any(paths)) else [candidate.root]

    @property
    def directory(self) -> Path:
        """The services' working directory."""
        return self.work / SOURCE

    @property
    def is_installed_as_package(self) -> bool:
        """Whether a deploy installs the application into its virtual environment."""
        return self.is_package or builders(self.directory) is not None

    def allows(self, version: str) -> bool:
        """Return whether the application supports a Python such as 3.12.8, or later releases of one such as 3.12."""
        full = version if version.count(".") == 2 else f"{version}.99"
        return any(SpecifierSet(one).contains(full) for one in self.requires_python.split("|"))

    def debian_pythons(self) -> list[str]:
        """Return the Debian Pythons that the application supports."""
        return [version for version in DEBIAN_PYTHONS if self.allows(f"{version}.{DEBIAN_PATCH_LEVELS[version]}")]

    @cached_property
    def python(self) -> str:
        """The version that the hosts will run: the operator's choice, the team's version, or else preferably a Debian's."""
        minors = [*DEBIAN_PYTHONS, *OTHER_PYTHONS]
        # Code for a Python that is too old most likely runs on the oldest supported version.
        own = [version if version in minors else minors[0] for version in (self.evidence.python or ())[:1]]
        exact = [version for version in re.findall(r"3\.\d+\.\d+", self.requires_python) if version.rpartition(".")[0] in minors]
        choices = [*filter(self.allows, own), *reversed(self.debian_pythons()), *filter(self.allows, [*minors, *exact])]
        return self.answers.python or next(iter(choices), minors[0])

    @property
    def debian(self) -> str:
        """The Debian release whose own Python the hosts will use; '' for a standalone build. Real hosts are assumed to be the newest."""
        is_usable = self.python in self.debian_pythons() and (self.answers.is_lab or self.python == pins.DEFAULT_PYTHON)
        return DEBIAN_PYTHONS[self.python] if is_usable else ""

    def pythons(self) -> list[str]:
        """Return the versions to resolve pins for, oldest first."""
        return list(dict.fromkeys([*(one for one in self.debian_pythons() if Version(one) < Version(self.python)), self.python]))

    @cached_property
    def database(self) -> Database:
        """The application's database. Read it after the installation."""
        launched = {name: next(iter(values)) for name, values in self.evidence.variables.items()}
        return Database(self.packages, self.findings.imports, self.findings.variables | launched | self.evidence.samples)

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
        return without_logins(done.stderr).strip() or "uv failed" if done.returncode else ""

    def create_environment(self) -> None:
        """Create the virtual environment with the hosts' Python, which uv may download. If that fails, any other serves for a draft."""
        if not (self.allows(self.python) or self.debian):
            problem = f"The application requires Python {self.requires_python}, but the hosts would run {self.python}."
            self.failure = Obstacle(f"{problem} Workers need {min(DEBIAN_PYTHONS)} or later. Widen the requirement, or use --python.")
        if error := self.uv("venv", "--no-project", f"--python={self.python}", *["--managed-python"] * (not self.debian), "venv"):
            problem = f"The application was not checked on Python {self.python}, which the hosts will use. uv cannot provide it:\n{error}"
            # Pins more often have wheels for an older version than for a newer one.
            others = [one for one in self.debian_pythons() if self.answers.is_lab or one == pins.DEFAULT_PYTHON]
            other = next((one for one in others if not self.uv("python", "find", "--no-project", one)), "")
            self.obstacles.append(Obstacle(problem, f"{INIT} --python {other}" if other else f"uv python install {self.python}"))
            wanted = ",".join(filter(None, (f">={min(DEBIAN_PYTHONS)}", self.requires_python.rpartition("|")[2])))
            if all(
                self.uv("venv", "--no-project", "--no-python-downloads", f"--python={one}", "venv")
                for one in (self.python, other or wanted)
            ):
                self.failure = self.failure or self.obstacles.pop()
                self.uv("venv", "--no-project", f"--python={sys.executable}", "venv")

    def install(self, text: str, *options: str) -> None:
        """Install the lines of a requirements file. An error becomes the `failure`."""
        self.packages |= native.names_in(text)
        (self.work / "requirements.txt").write_text(native.with_binary_drivers(text))
        if (error := self.uv("pip", "install", "--requirement=requirements.txt", *options)) and not self.failure:
            self.failure = Obstacle(f"The dependencies cannot be installed on this machine:\n{error}")

    def distributions(self) -> list[metadata.Distribution]:
        """Return the installed packages."""
        return list(metadata.distributions(path=[str(path) for path in self.work.glob("venv/lib/*/site-packages")]))


def install(source: str, work: Path, answers: Answers | None = None) -> Installation:
    """Install a directory, a Git repository or requirements. Relative paths start at the current directory.

    Raises:
        InspectionError: if the source is none of these, or its requirements cannot be resolved.
    """
    answers = answers or Answers()
    path, parts = Path(source).expanduser(), application_source(source)
    try:
        if parts["repository"]:
            celery_release.fetch(parts["repository"], parts["version"], work / "clone")
            name = parts["subdirectory"] or parts["repository"].removesuffix(".git")
            # Any other login may be a token, which does not belong in main.yml.
            shown = source if SSH_USER.match(source) else parts["shown"]
            found = _from_directory(celery_release.subdirectory_of(work / "clone", parts["subdirectory"]), name, work, answers)
            inside = Path(found.source).relative_to(work / "clone")
            found.source = FRAGMENT.split(shown)[0] + (f"#subdirectory={inside}" if inside.parts else "")
            if shown != source:
                found.undecided.append("Source: the URL's login was left out. Add it to celery_app_source from the vault.")
            return found
        if path.is_dir():
            found = _from_directory(path.resolve(), path.resolve().name, work, answers)
            found.source = os.path.normpath(os.path.join(source, os.path.relpath(found.source, path.resolve())))
            return found
        if not path.exists() and (requirements := requirements_in(source)):
            return _from_index(requirements, work, answers)
    except (BadRequirements, OSError, ValueError) as error:
        raise InspectionError(f"Cannot inspect {parts['shown']}: {error}") from error
    raise InspectionError(
        f"Cannot inspect {parts['shown']}. Name a directory, a Git repository, or a requirement such as pretalx==2026.2.1."
    )


def _resolve(requirements: Sequence[str], pythons: Sequence[str], preferred: str = "") -> tuple[str, str]:
    """Return the first of the Python versions for which the requirements resolve, and the pins."""
    try:
        return pythons[0], pins.resolve(requirements, pythons[0], RUNTIME, {}, preferred)
    except BadRequirements:
        if len(pythons) == 1:
            raise
        return _resolve(requirements, pythons[1:], preferred)


def _from_index(requirements: list[str], work: Path, answers: Answers) -> Installation:
    first = Requirement(requirements[0])
    if not first.specifier:
        _, newest = _resolve(requirements, [pins.DEFAULT_PYTHON])
        version = max(Version(line.version) for line in parse(newest, "pins", work) if line.name == project_name(first.name))
        requirements = [f"{requirements[0]}=={version}", *requirements[1:]]
    python, text = _resolve(requirements, [*DEBIAN_PYTHONS, "3.14"], answers.pins)
    found = Installation(work, first.name, " ".join(requirements), is_package=True, pins=text, requires_python=f">={python}")
    found.answers = answers
    found.directory.mkdir()
    found.create_environment()
    # Without a matching interpreter, the files can still be searched.
    found.install(text, "--no-deps", *([f"--python-version={python}"] if found.failure else []))
    if found.failure and not any(work.glob("venv/lib/*/site-packages/*.dist-info")):
        found.install(requirements[0], "--no-deps", f"--python-version={python}")
    for package in found.distributions():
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
    if "dependencies" in project:
        return list(project["dependencies"])
    if not found.is_installed_as_package:
        raise InspectionError(
            f"The dependencies in {found.source} cannot be read without a lock file. Run `poetry lock` or `uv lock` there."
        )
    if error := found.uv("pip", "install", "--no-deps", "--target=built", SOURCE):
        raise InspectionError(f"Cannot build {found.source} to read its dependencies: {error}")
    declared = [line for package in metadata.distributions(path=[str(found.work / "built")]) for line in package.requires or ()]
    return [line for line in declared if not re.search(r";.*\bextra\b", line)]


def _copy(source: Path, name: str, work: Path, answers: Answers) -> tuple[Installation, manifests.Manifest]:
    """Find the project in a repository that holds the workers, and copy it."""
    files = celery_release.chosen_files(source)
    modules = [file for file in files if file.suffix == ".py" and file.is_file()]
    evidence, findings = read_evidence(files, source), search(modules, source)
    candidates = entry_points.candidates(modules, source, findings, evidence, answers)
    if not candidates:
        raise Question("application", f"No Celery application was found in {name}.")
    # A project without tasks only sends them.
    candidates = [
        one for one in candidates if one.origin != SEARCHED or any(file.is_relative_to(one.root) for file in findings.task_files)
    ] or candidates
    launchers = [source / worker.near for worker in evidence.workers]
    manifest = manifests.governing(candidates[0].file.parent, source, files, launchers, answers.requirements)
    if not (root := candidates[0].root).is_relative_to(manifest.directory):
        if not manifest.file.endswith(".txt"):
            raise Question("requirements", f"{candidates[0]} is imported from above its {manifest.file}. Export a requirements file.")
        manifest = manifests.Manifest(root, str((manifest.directory / manifest.file).relative_to(root)), root)
    top, project = manifest.directory, pyproject(manifest.project).get("project", {})
    found = Installation(work, project.get("name") or re.split("[/:]", name)[-1], str(top), False, answers=answers, evidence=evidence)
    found.scripts = {script: target.partition(":")[0] for script, target in project.get("scripts", {}).items()}

    def copied(path: Path) -> Path:
        return found.directory / path.relative_to(top)

    for file in files if top == source else celery_release.chosen_files(top):
        copied(file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copied(file), follow_symlinks=False)
        found.files += [copied(file)] if file.suffix == ".py" and copied(file).is_file() else []
    found.elsewhere = [one for one in candidates if not one.root.is_relative_to(top)]
    found.candidates = [replace(one, root=copied(one.root), file=copied(one.file)) for one in candidates if one not in found.elsewhere]
    # Producers may be in another project of the repository.
    found.findings.sent |= findings.sent
    found.findings.queues |= findings.queues
    return found, manifest


def _declared(found: Installation, manifest: manifests.Manifest) -> list[Line]:
    """Return the requirements in a manifest."""
    own, parts = manifest.file, manifest.settings()
    if own in DECLARATIONS:
        lines = parse("\n".join(_dependencies(found)), own, found.directory)
    else:
        selection = (parts["extras"], parts["groups"], found.undecided.append, manifest.member)
        lines = celery_release.required(manifest.directory / own, manifest.directory, *selection)
    found.lock_settings = {f"celery_app_lock_{name}": value for name, value in {**parts, "member": manifest.member}.items() if value}
    if own not in lock_file.TOOLS:
        module = manifest.directory / found.candidates[0].file.parent.relative_to(found.directory)
        manifests.check_sources(manifest, module, {line.name for line in lines if line.requirement and not line.requirement.url})
    return lines


def _pin(found: Installation, own: str, lines: list[Line]) -> str:
    """Choose or resolve the pins, and return the requirements to install."""
    is_declaration = own in DECLARATIONS
    (found.work / "constraints.txt").write_text("".join(f"{line.text}\n" for line in lines if line.is_constraint))
    found.pins_origin = own
    if is_declaration and any(not line.requirement or without_logins(line.text) != line.text for line in lines):
        raise InspectionError(
            f"{own} has a path or a private URL among its dependencies. Run `uv lock` or `poetry lock` in {found.source}."
        )
    is_plain = all(line.requirement and not line.is_constraint and not line.requirement.url for line in lines)
    if is_declaration or (unpinned(lines) and is_plain):
        python, resolved = _resolve([str(line.requirement) for line in lines], found.pythons(), found.answers.pins)
        found.pins = f"# Resolved from {own} for Python {python} or later.\n{pins.RECORD.sub('', resolved)}"
        found.undecided.append(f"Pins: the source has none, so they were resolved from {own}. Repeat init when that file changes.")
        return found.pins
    found.requirements_file = own
    if loose := unpinned(lines):
        file = shlex.quote(os.path.relpath(Path(found.source, own)))
        found.failure = Obstacle(f"{own} does not pin {loose[0]}.", f"uv pip compile --python-version {found.python} {file} -o {file}")
    return "".join(f"{line.text}\n" for line in lines if not line.is_constraint)


def _from_directory(source: Path, name: str, work: Path, answers: Answers) -> Installation:
    found, manifest = _copy(source, name, work, answers)
    constraints = required_python(manifest.project, manifest.directory / manifest.file, [], installed=False)["constraints"]
    alternatives = product(*(constraint["specifiers"] for constraint in constraints))
    found.requires_python = "|".join(str(SpecifierSet(",".join(specifiers))) for specifiers in alternatives)
    found.create_environment()
    lines = _declared(found, manifest)
    relevant = upgrades.applicable(lines, found.python)

    def upgrade(problem: str, wanted: list[str]) -> Obstacle:
        # Another obstacle may advise an older Python, which the new pins must then support too.
        python = found.pythons()[0] if found.obstacles else found.python
        return Obstacle(problem, upgrades.command(manifest, lines, wanted, python, RUNTIME) or INIT)

    found.upgrade = upgrade
    if outdated := [need for need in needs_of(RUNTIME, ()) if conflicts(relevant, [need])]:
        found.requirements_file = manifest.file
        found.failure = upgrade("\n".join(["Upgrade these packages:", *conflicts(relevant, outdated)]), outdated)
        return found
    text = _pin(found, manifest.file, lines)
    found.install(text, "--constraint=constraints.txt", *(["--no-deps"] if manifest.file in lock_file.NAMES else []))
    if found.failure:
        if unbuilt := re.search(r"(?:build `|Because (?=[^\n]+ has no wheels))([\w.-]+)(?:\{.*?\})?==([\w.]+)", found.failure.text):
            tools = native.debian_packages([unbuilt[1]]).get("celery_app_build_packages")
            found.failure = (
                found.failure._replace(command=f"sudo apt-get install {' '.join(tools)}")
                if tools
                else upgrade(found.failure.text, [f"{unbuilt[1]}>{unbuilt[2]}"])
            )
        return found
    present = {project_name(package.name) for package in found.distributions()}
    # On the hosts, the virtual environments of Python 3.11 include setuptools.
    needs = [*needs_of(RUNTIME, ()), *["setuptools<80"] * found.python.startswith("3.11")]
    if missing := [need for need in needs if project_name(Requirement(need).name) not in present]:
        found.install("\n".join(missing))
    # The drivers' wheels only stand in for the pinned packages.
    found.packages |= {name for name in present if not name.startswith("psycopg")}
    if found.is_installed_as_package:
        found.install(SOURCE, "--no-deps")
    return found
