"""Installs an application into a temporary virtual environment on the controller."""

from __future__ import annotations

import os
import platform
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from importlib import metadata
from itertools import product
from pathlib import Path

from ansible.module_utils.parsing.convert_bool import boolean
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.version import Version

from ...module_utils.builds import host_configuration, lock_file, pins, wheels
from ...module_utils.builds.build_errors import BuildError
from ...module_utils.builds.build_system import builders, pyproject
from ...module_utils.builds.project_install import VERSION_FILE, version_variables
from ...module_utils.builds.python_download import OTHER_SOURCES, PythonSource
from ...module_utils.builds.python_probe import path_file
from ...module_utils.builds.required_python import required_python
from ...module_utils.builds.requirements_file import (
    BadRequirements,
    Line,
    conflicts,
    needs_of,
    parse,
    project_name,
    unpinned,
    without_logins,
)
from ...module_utils.sources import exclusions
from ...module_utils.sources.dependencies import required
from ...module_utils.sources.repository import clone_name, fetch, subdirectory_of
from ...module_utils.sources.selection import ALWAYS_EXCLUDED, chosen_files, is_tracked_sample, left_out
from ...module_utils.sources.version import version_file
from ..application.sources import FRAGMENT, application_source, requirements_in
from ..project_files import project_path
from . import entry_points, manifests, native, omissions, trial_build, upgrades
from .database import Database
from .evidence import Evidence
from .evidence import read as read_evidence
from .questions import INIT, Answers, InspectionError, Obstacle, Question
from .search import SEARCHED, Candidate, Findings, search
from .trial_build import RUNTIME, SYSTEM_PATH, first_error

#: The Python of each supported Debian release, oldest first.
DEBIAN_PYTHONS = {"3.11": "Debian 12", pins.DEFAULT_PYTHON: "Debian 13"}
DEBIAN_PATCH_LEVELS = {"3.11": 2, pins.DEFAULT_PYTHON: 5}
#: The versions that `celery_app_python` can install, in order of preference.
OTHER_PYTHONS = ("3.12", "3.14", "3.15")
DECLARATIONS = ("pyproject.toml", "setup.py")
SANDBOX_WRITABLE = ("/dev", "/proc/self", "/tmp", "/var/tmp", "/var/lib/celery", "/var/log/celery")  # noqa: S108
STATE_DIRECTORY = re.compile(r"/var/lib/celery/[\w-]+")
SSH_USER = re.compile(r"(git\+)?ssh://[\w.-]+@")


@dataclass
class Installation:
    """An application in a temporary directory."""

    #: Holds the release, whose copy of the source the application may write to.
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
    #: The warning about settings files that Git ignores, if there are any.
    ignored_settings: str = ""
    #: The files and directories of the source that a release lacks.
    left_out: list[str] = field(default_factory=list)
    #: The files that were copied from the source, relative to it.
    source_files: list[Path] = field(default_factory=list)
    #: The name of the source's directory in the team's checkout.
    directory_name: str = ""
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
    #: Why the application's own package cannot be built. It is then loaded from its directory.
    build_error: str = ""
    #: Shows the operator which step begins.
    announce: Callable[[str], None] = lambda _: None
    #: The paths in the source that any attempt to load it has written to.
    written: list[str] = field(default_factory=list)
    undecided: list[str] = field(default_factory=list)
    #: Remarks on the declared dependencies that are not installed.
    omitted: list[str] = field(default_factory=list)
    #: The imported variables that loading the application has shown to belong to a database, so that a lab must not take them.
    withheld: list[str] = field(default_factory=list)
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

    def withhold(self, name: str, stand_in: str = "") -> None:
        """Take back the import of a variable, or the value that the workers' commands give it."""
        self.answers.stand_ins[name] = stand_in
        if name in self.answers.imported and self.answers.variables.pop(name, None) is not None:
            self.withheld.append(name)
        for command in self.evidence.commands:
            if command.variables.pop(name, None) is not None:
                command.withheld.append(name)

    def import_path(self, candidate: Candidate) -> list[Path]:
        """Return the directories that must be added to the import path for a candidate."""
        name = candidate.module.partition(".")[0]
        paths = (path for end in ("", ".py") for path in self.venv.glob(f"lib/*/site-packages/{name}{end}"))
        return [] if candidate.root == self.directory or (self.is_installed_as_package and any(paths)) else [candidate.root]

    def set_import_path(self, candidate: Candidate) -> None:
        """Give the virtual environment the import path of a release."""
        folders = self.answers.inventory.get("celery_app_python_path", self.import_path(candidate))
        for packages in self.venv.glob("lib/*/site-packages"):
            (packages / "application.pth").write_text(path_file(self.directory, [*map(str, folders or ())]))

    @property
    def directory(self) -> Path:
        """The services' working directory."""
        return self.work / "release/app"

    @property
    def venv(self) -> Path:
        """The release's virtual environment."""
        return self.work / "release/venv"

    @property
    def home(self) -> Path:
        """The stand-in for the state directory, which is also the services' home."""
        return self.work / "home"

    def create_state_directories(self) -> None:
        """Create the home, with the directories that a deploy creates in the state directory."""
        self.home.mkdir(exist_ok=True)
        for path in map(os.path.normpath, self.writable):
            if state := STATE_DIRECTORY.match(path):
                (self.home / path[state.end() :].lstrip("/")).mkdir(parents=True, exist_ok=True)

    @property
    def writable(self) -> list[str]:
        """The directories that the hosts' sandbox leaves writable. `work` stands for the state directory."""
        own = (str(path).lstrip("-+") for path in self.answers.inventory.get("celery_app_writable_paths") or ())
        return [str(self.work), *SANDBOX_WRITABLE, *own]

    @property
    def allows_jit(self) -> bool:
        """Whether the hosts let the application compile code at run time."""
        inventory = self.answers.inventory
        is_lifted = bool({"jit", "browser"} & {*(inventory.get("celery_app_sandbox_allow") or ())})
        return is_lifted or inventory.get("celery_app_runtime") == "container"

    @property
    def may_install(self) -> bool:
        """The operator's value of `celery_app_install`."""
        return bool(boolean(self.answers.inventory.get("celery_app_install", True), strict=False))

    @property
    def is_installed_as_package(self) -> bool:
        """Whether the application is installed into the virtual environment."""
        return self.is_package or (self.may_install and not self.build_error and builders(self.directory) is not None)

    @property
    def build_problem(self) -> str:
        """The `build_error`, with its subject."""
        return f"The application's own package cannot be built:\n{self.build_error}"

    def allows(self, version: str) -> bool:
        """Return whether the application supports a Python such as 3.12.8, or later releases of one such as 3.12."""
        full = version if version.count(".") == 2 else f"{version}.99"
        return any(SpecifierSet(one).contains(full) for one in self.requires_python.split("|"))

    def debian_pythons(self) -> list[str]:
        """Return the Debian Pythons that the application supports."""
        return [version for version in DEBIAN_PYTHONS if self.allows(f"{version}.{DEBIAN_PATCH_LEVELS[version]}")]

    def system_pythons(self) -> list[str]:
        """Return those of them that the hosts can have. A lab can run each Debian, and an unknown host is assumed to run the newest."""
        system = self.answers.system or DEBIAN_PYTHONS[pins.DEFAULT_PYTHON]
        return [version for version in self.debian_pythons() if self.answers.is_lab or DEBIAN_PYTHONS[version] == system]

    @cached_property
    def python(self) -> str:
        """The version that the hosts will run: the operator's choice, the team's version, or else preferably a Debian's."""
        if named := re.search(r"/python(3\.\d+)$", self.installed_python):
            return named[1]
        minors = [*DEBIAN_PYTHONS, *OTHER_PYTHONS]
        # Code for a Python that is too old most likely runs on the oldest supported version.
        own = [version if version in minors else minors[0] for version in (self.evidence.python or ())[:1]]
        exact = [version for version in re.findall(r"3\.\d+\.\d+", self.requires_python) if version.rpartition(".")[0] in minors]
        preferred = [*reversed(self.system_pythons()), *reversed(self.debian_pythons())]
        choices = [*filter(self.allows, own), *preferred, *filter(self.allows, [*minors, *exact])]
        return self.answers.python or next(iter(choices), minors[0])

    @property
    def installed_python(self) -> str:
        """The path of the hosts' own interpreter, if the inventory names one."""
        python = str(self.answers.inventory.get("celery_app_python", ""))
        return python if python.startswith("/") else ""

    @property
    def debian(self) -> str:
        """The Debian release whose own Python the hosts will use; '' for a standalone build."""
        return DEBIAN_PYTHONS[self.python] if self.python in self.system_pythons() else ""

    def pythons(self) -> list[str]:
        """Return the versions to resolve pins for, oldest first."""
        return list(dict.fromkeys([*(one for one in self.debian_pythons() if Version(one) < Version(self.python)), self.python]))

    @property
    def advised_python(self) -> str:
        """The version for which a printed command pins. Another obstacle may advise an older Python, which the pins must support too."""
        return self.pythons()[0] if self.obstacles else self.python

    @cached_property
    def database(self) -> Database:
        """The application's database. Read it after the installation."""
        examples = self.findings.variables | self.evidence.examples | self.evidence.samples | self.answers.stand_ins
        found = Database(self.packages, self.findings.imports, examples, self.answers.stand_ins)
        found.form[:] = found.addresses([*self.answers.stand_ins, *(name for name, value in self.answers.variables.items() if value)])
        return found

    def uv(self, *arguments: str, inherited: Mapping[str, str] = os.environ) -> str:
        """Run uv with pip's indexes. Return its error, or '' if it succeeds."""
        variables = version_variables(self.directory) | dict(inherited) | self.answers.build_variables
        program, environment = wheels.uv_like_pip(variables, "", "cannot install the application")
        # The operator's PATH serves only to find an interpreter.
        search_path = f"{environment.get('PATH', os.defpath)}{os.pathsep}{Path(sys.executable).parent}"
        environment |= {"PATH": SYSTEM_PATH if arguments[0] == "pip" else search_path, "VIRTUAL_ENV": str(self.work / "python")}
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

    def _create_python(self) -> str:
        """Create the environment `python` from the Python that the hosts will get. Return uv's error, or '' if it succeeds."""
        command = ["venv", "--no-project", f"--python=cpython@{self.python}", "python"]
        if self.installed_python:
            search_path = os.pathsep.join([os.path.dirname(self.installed_python), os.environ.get("PATH", os.defpath)])
            return self.uv(*command, inherited=os.environ | {"PATH": search_path})
        if self.debian:
            return self.uv(*command)
        command.append("--managed-python")
        download = self.answers.inventory.get("celery_app_python_download")
        if not isinstance(download, dict) or not download:
            return self.uv(*command)
        mirror, archive, sha256 = (str(download.get(key) or "") for key in ("mirror", "archive", "sha256"))
        source = PythonSource(mirror, archive and project_path(archive), sha256)
        if archive and not self._check_archive(source):
            # Any installed Python serves for a draft, and the obstacle already names the fix.
            self._create_draft_python("")
            return ""
        environment = source.environment(os.environ, self.python, platform.machine(), self.work)
        environment |= {"UV_PYTHON_DOWNLOADS": "automatic", "UV_PYTHON_INSTALL_DIR": str(self.work / "standalone")}
        error = self.uv(*command, inherited=environment)
        # An archive is built for the hosts, so a controller of another platform needs uv's own build.
        if error and archive and not self.uv(*command):
            return ""
        return error

    def find_python(self) -> None:
        """Provide the hosts' Python in the directory `python`. uv may download it. If that fails, any other serves for a draft."""
        self.announce(f"Looking for Python {self.python}")
        if not (self.allows(self.python) or self.debian):
            problem = f"The application requires Python {self.requires_python}, but the hosts would run {self.python}."
            self.failure = Obstacle(f"{problem} Workers need {min(DEBIAN_PYTHONS)} or later. Widen the requirement, or use --python.")
        if error := self._create_python():
            if self.debian or self.installed_python:
                problem = f"The application was not checked on Python {self.python}, which the hosts will use. uv cannot provide it"
                advice = f"Install any build of Python {self.python} on this machine, and add it to the PATH."
            else:
                problem = f"The hosts will get a standalone build of Python {self.python} from this machine, but uv cannot provide one"
                advice = OTHER_SOURCES
            # Pins more often have wheels for an older version than for a newer one.
            other = next((one for one in self.system_pythons() if not self.uv("python", "find", "--no-project", one)), "")
            if other:
                advice += f" Alternatively, use Python {other}."
            self.obstacles.append(Obstacle(f"{problem}:\n{error}\n{advice}", other and f"{INIT} --python {other}"))
            self._create_draft_python(other)

    def _check_archive(self, source: PythonSource) -> bool:
        """Check the inventory's archive as a deploy does, and return whether it passes. Otherwise add an obstacle."""
        (work := self.work / "archive").mkdir()
        try:
            # The hosts' architecture is unknown, and uv needs one only to name the directory.
            directory = source.unpack(self.python, "x86_64", work)
            self.undecided += source.check(directory, self.python, "", self.answers.variables)
        except OSError as error:
            self.obstacles.append(Obstacle(source.refusal(self.python, error)))
            return False
        return True

    def _create_draft_python(self, other: str) -> None:
        """Create the environment `python` from an installed Python. If none suits, the last obstacle becomes the `failure`."""
        wanted = ",".join(filter(None, (f">={min(DEBIAN_PYTHONS)}", self.requires_python.rpartition("|")[2])))
        command = ("venv", "--no-project", "--no-python-downloads")
        if all(self.uv(*command, f"--python={one}", "python") for one in (self.python, other or wanted)):
            self.failure = self.failure or self.obstacles.pop()
            self.uv("venv", "--no-project", f"--python={sys.executable}", "python")

    def build(self, lines: list[Line], *, locked: bool) -> None:
        """Build the release from these requirements. An error becomes the `failure`."""
        self.packages |= native.names_in("\n".join(line.text for line in lines if not line.is_constraint))
        if self.failure:
            return
        try:
            release = trial_build.build(self, lines, locked=locked)
        except BuildError as error:
            self.failure = Obstacle(trial_build.failure_text(error, self.packages))
            return
        self.build_error = first_error(release.source_error)
        self.undecided += [f"Build: {warning}" for warning in release.warnings]

    def distributions(self) -> list[metadata.Distribution]:
        """Return the installed packages."""
        return list(metadata.distributions(path=[str(path) for path in self.venv.glob("lib/*/site-packages")]))


def install(source: str, work: Path, answers: Answers | None = None, announce: Callable[[str], None] = lambda _: None) -> Installation:
    """Install a directory, a Git repository or requirements. Relative paths start at the current directory.

    Raises:
        InspectionError: if the source is none of these, or its requirements cannot be resolved.
    """
    answers = answers or Answers()
    path, parts = Path(source).expanduser(), application_source(source)
    announce(f"Reading {parts['shown']}")
    try:
        if parts["repository"]:
            clone = work / "clone" / clone_name(parts["repository"])
            fetch(parts["repository"], parts["version"], clone)
            name = parts["subdirectory"] or parts["repository"].removesuffix(".git")
            # Any other login may be a token, which does not belong in main.yml.
            shown = source if SSH_USER.match(source) else parts["shown"]
            found = _from_directory(subdirectory_of(clone, parts["subdirectory"]), name, work, answers, announce)
            inside = Path(found.source).relative_to(clone)
            found.source = FRAGMENT.split(shown)[0] + (f"#subdirectory={inside}" if inside.parts else "")
            if shown != source:
                found.undecided.append("Source: the URL's login was left out. Add it to celery_app_source from the vault.")
            return found
        if path.is_dir():
            found = _from_directory(path.resolve(), path.resolve().name, work, answers, announce)
            found.source = os.path.normpath(os.path.join(source, os.path.relpath(found.source, path.resolve())))
            return found
        if not path.exists() and (requirements := requirements_in(source)):
            return _from_index(requirements, work, answers, announce)
    except (BadRequirements, OSError, ValueError) as error:
        raise InspectionError(f"Cannot inspect {parts['shown']}: {error}") from error
    raise InspectionError(
        f"Cannot inspect {parts['shown']}. Name a directory, a Git repository, or a requirement such as pretalx==2026.2.1."
    )


def _resolve(requirements: Sequence[str], pythons: Sequence[str], answers: Answers) -> tuple[str, str]:
    """Return the first of the Python versions for which the requirements resolve, and the pins."""
    try:
        return pythons[0], pins.resolve(requirements, pythons[0], RUNTIME, answers.build_variables, answers.pins)
    except BadRequirements:
        if len(pythons) == 1:
            raise
        return _resolve(requirements, pythons[1:], answers)


def _from_index(requirements: list[str], work: Path, answers: Answers, announce: Callable[[str], None]) -> Installation:
    first = Requirement(requirements[0])
    if not first.specifier:
        _, newest = _resolve(requirements, [pins.DEFAULT_PYTHON], replace(answers, pins=""))
        version = max(Version(line.version) for line in parse(newest, "pins", work) if line.name == project_name(first.name))
        requirements = [f"{requirements[0]}=={version}", *requirements[1:]]
    python, text = _resolve(requirements, [*DEBIAN_PYTHONS, "3.14"], answers)
    found = Installation(work, first.name, " ".join(requirements), is_package=True, pins=text, requires_python=f">={python}")
    found.answers, found.announce, found.evidence = answers, announce, Evidence([*answers.commands])
    found.directory.mkdir(parents=True)
    found.find_python()
    found.build(parse(text, "pins", found.directory), locked=True)
    if found.failure:
        # Without a release, the files can still be searched.
        shutil.rmtree(found.venv, ignore_errors=True)
        (work / "pins.txt").write_text(native.with_binary_drivers(text))
        command = ("pip", "install", "--no-deps", f"--python-version={python}", f"--target={found.venv}/lib/python/site-packages")
        if found.uv(*command, "--requirement=pins.txt"):
            found.uv(*command, requirements[0])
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


def _lock_command(found: Installation) -> str:
    return "poetry lock" if "poetry" in pyproject(found.directory).get("tool", {}) else "uv lock"


def _dependencies(found: Installation) -> list[str]:
    """Return the dependencies that a project declares. Unless pyproject.toml lists them, the project is built to learn them."""
    project = pyproject(found.directory).get("project", {})
    if "dependencies" in project:
        return list(project["dependencies"])
    if builders(found.directory) is None:
        raise InspectionError(f"The dependencies in {found.source} cannot be read without a lock file. Run `{_lock_command(found)}` there.")
    copy = shutil.copytree(found.directory, found.work / "project" / found.directory_name, symlinks=True)
    if error := found.uv("pip", "install", "--no-deps", "--target=built", str(copy)):
        raise InspectionError(f"Cannot build {found.source} to read its dependencies: {error}")
    declared = [line for package in metadata.distributions(path=[str(found.work / "built")]) for line in package.requires or ()]
    return [line for line in declared if not re.search(r";.*\bextra\b", line)]


def _copy(source: Path, name: str, work: Path, answers: Answers) -> tuple[Installation, manifests.Manifest]:
    """Find the project in a repository that holds the workers, and copy it."""
    files = chosen_files(source)
    modules = [file for file in files if file.suffix == ".py" and file.is_file()]
    launch_files = [os.path.normpath(name.strip()) for name in answers.launch_file.split(",") if name.strip()]
    evidence, findings = read_evidence(files, source, answers.commands, launch_files), search(modules, source)
    candidates = entry_points.candidates(modules, source, findings, evidence, answers)
    if not candidates:
        raise Question("application", f"No Celery application was found in {name}.")
    # A project without tasks only sends them.
    candidates = [
        one for one in candidates if one.origin != SEARCHED or any(file.is_relative_to(one.root) for file in findings.task_files)
    ] or candidates
    evidence.forget_other_projects(lambda name: manifests.is_in_other_project(source / name, candidates[0].file, source))
    launchers = [source / worker.near for worker in evidence.workers]
    python = answers.python or max(evidence.python[0] if evidence.python else pins.DEFAULT_PYTHON, min(DEBIAN_PYTHONS), key=Version)
    manifest = manifests.governing(candidates[0].file.parent, source, files, launchers, answers.requirements, python)
    if not (root := candidates[0].root).is_relative_to(manifest.directory):
        if not manifest.file.endswith(".txt"):
            raise Question("requirements", f"{candidates[0]} is imported from above its {manifest.file}. Export a requirements file.")
        manifest = manifests.Manifest(root, str((manifest.directory / manifest.file).relative_to(root)), root)
    top, project = manifest.directory, pyproject(manifest.project).get("project", {})
    found = Installation(work, project.get("name") or re.split("[/:]", name)[-1], str(top), False, answers=answers, evidence=evidence)
    found.scripts = {script: target.partition(":")[0] for script, target in project.get("scripts", {}).items()}

    def copied(path: Path) -> Path:
        return found.directory / path.relative_to(top)

    exclude, include = (tuple(answers.inventory.get(f"celery_app_{name}") or ()) for name in ("exclude", "include"))
    packed = files if top == source and not exclude + include else chosen_files(top, exclude, include)
    # The inventory will exclude the imported file, so the application must load without it.
    if answers.env_path and answers.env_path in packed and not is_tracked_sample(answers.env_path):
        exclude += (f"/{answers.env_path.relative_to(top)}",)
        packed = chosen_files(top, exclude, include)
    found.ignored_settings = exclusions.ignored_settings(top, packed, (*ALWAYS_EXCLUDED, *exclude))
    found.directory_name, found.left_out = top.name, left_out(top, packed)
    if top != source:
        found.left_out.insert(0, f"everything outside {top.name}/")
    found.source_files = [file.relative_to(top) for file in packed]
    for file in packed:
        copied(file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copied(file), follow_symlinks=False)
        found.files += [copied(file)] if file.suffix == ".py" and copied(file).is_file() else []
    if version := version_file(top):
        (found.directory / VERSION_FILE).write_text(version)
    found.elsewhere = [one for one in candidates if not one.root.is_relative_to(top)]
    found.candidates = [replace(one, root=copied(one.root), file=copied(one.file)) for one in candidates if one not in found.elsewhere]
    # Producers may be in another project of the repository.
    found.findings.sent |= findings.sent
    found.findings.queues |= findings.queues
    found.findings.computes_queues = findings.computes_queues
    if (own := str(answers.inventory.get("celery_app_requirements", ""))) and (top / own).is_file():
        manifest = replace(manifest, file=os.path.relpath(top / own, top))
    return found, manifest


def _declared(found: Installation, manifest: manifests.Manifest) -> list[Line]:
    """Return the requirements in a manifest."""
    own, edited = manifest.file, found.answers.inventory
    parts = {name: edited.get(f"celery_app_lock_{name}", value) for name, value in manifest.settings().items()}
    if own in DECLARATIONS:
        lines = parse("\n".join(_dependencies(found)), own, found.directory)
    else:
        selection = (parts["extras"], parts["groups"], found.undecided.append, manifest.member)
        lines = required(manifest.directory / own, manifest.directory, *selection, found.answers.build_variables)
    found.lock_settings = {f"celery_app_lock_{name}": value for name, value in {**parts, "member": manifest.member}.items() if value}
    found.omitted = [*omissions.parts(manifest, parts), *omissions.requirements_files(manifest, found.source_files, lines)]
    if own not in lock_file.TOOLS:
        module = manifest.directory / found.candidates[0].file.parent.relative_to(found.directory)
        manifests.check_sources(manifest, module, {line.name for line in lines if line.requirement and not line.requirement.url})
    return lines


def _pin(found: Installation, manifest: manifests.Manifest, lines: list[Line]) -> list[Line]:
    """Choose or resolve the pins, and return the requirements to install."""
    own = manifest.file
    is_declaration = own in DECLARATIONS
    found.pins_origin = own
    if is_declaration and any(not line.requirement or without_logins(line.text) != line.text for line in lines):
        raise InspectionError(f"{own} has a path or a private URL among its dependencies. Run `{_lock_command(found)}` in {found.source}.")
    is_plain = all(line.requirement and not line.is_constraint and not line.requirement.url for line in lines)
    if is_declaration or (unpinned(lines) and is_plain):
        found.announce("Resolving the dependencies")
        python, resolved = _resolve([str(line.requirement) for line in lines], found.pythons(), found.answers)
        found.pins = f"# Resolved from {own} for Python {python} or later.\n{pins.RECORD.sub('', resolved)}"
        found.undecided.append(f"Pins: {own} does not pin every package, so init resolved them. Repeat init when that file changes.")
        return parse(found.pins, "pins", found.directory)
    found.requirements_file = own
    if loose := unpinned(lines):
        found.failure = upgrades.pinning(f"{own} does not pin {loose[0]}.", manifest, lines, found.advised_python, found.directory)
    return lines


def _from_directory(source: Path, name: str, work: Path, answers: Answers, announce: Callable[[str], None]) -> Installation:
    found, manifest = _copy(source, name, work, answers)
    found.announce = announce
    constraints = required_python(manifest.project, manifest.directory / manifest.file, [], installed=False)["constraints"]
    alternatives = product(*(constraint["specifiers"] for constraint in constraints))
    found.requires_python = "|".join(str(SpecifierSet(",".join(specifiers))) for specifiers in alternatives)
    found.find_python()
    lines = _declared(found, manifest)
    relevant = upgrades.applicable(lines, found.python)

    def upgrade(problem: str, wanted: list[str]) -> Obstacle:
        return upgrades.obstacle(problem, manifest, lines, wanted, found.advised_python, found.directory)

    found.upgrade = upgrade
    if outdated := [need for need in needs_of(RUNTIME, ()) if conflicts(relevant, [need])]:
        found.requirements_file = manifest.file
        found.failure = upgrade("\n".join(["Upgrade these packages:", *conflicts(relevant, outdated)]), outdated)
        return found
    found.build(_pin(found, manifest, lines), locked=Path(manifest.file).name in lock_file.NAMES)
    if found.failure:
        return found
    # The drivers' wheels only stand in for the pinned packages.
    found.packages |= {name for package in found.distributions() if not (name := project_name(package.name)).startswith("psycopg")}
    return found
