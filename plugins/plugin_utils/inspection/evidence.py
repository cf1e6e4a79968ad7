"""Reads how a team starts Celery: Procfiles, Compose files, Dockerfiles, units, supervisord files, scripts and sample .env files."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from ..inventories import env_file
from ..inventories.variable_files import EditError
from . import commands, launch_files
from .commands import Command
from .launch_files import Service
from .search import DEVELOPMENT, IGNORED, PRODUCTION

SAMPLE_FILE = re.compile(
    r"(?i)(?=(.*[/._-])?(dot)?envs?([/._-]|$))(?!.*\.(py|md|html)$).*(example|sample|template|tm?pl|dist|defaults)(?![a-z])"
)
REFERENCE = re.compile(r"\$\{(\w+)(?::?[-=]([^}]*))?\}|\$(\w+)")
IMAGE = re.compile(r"""(?m)^(?:FROM .*\bpython:?|ARG PYTHON\w*=["']?)(3\.\d+)""")
#: Other files that name the team's Python.
VERSION_FILES = dict.fromkeys((".python-version", "runtime.txt"), r"\b(3\.\d+)")
VERSION_FILES |= dict.fromkeys(("Pipfile", ".tool-versions", "mise.toml"), r"""(?m)^python(?:_version)?[ ="']+(3\.\d+)""")
IMAGE_FILE = re.compile(r"(?i)(.*dockerfile|containerfile).*")
#: A Dockerfile for another server, which mentions neither Python nor its tools.
OTHER_IMAGE = re.compile(r"(?ims)\A(?!.*(python|\bpip|\buv\b|poetry|celery|requirements)).*^FROM ")
RABBITMQ_IMAGE = re.compile(r"""(?m)^\s*image: *["']?\S*\brabbitmq\b""")
INSTALLS_PACKAGES = re.compile(r"\b(apt|apt-get|apk|yum|dnf|microdnf)\s.*\b(install|add)\b")
MAX_BYTES = 256 * 1024
#: Files for production have the rank 0, and most others 1.
DEVELOPMENT_RANK = 2


@dataclass
class Evidence:
    """The facts in a source's files. Files for production take precedence."""

    commands: list[Command] = field(default_factory=list)
    #: For each variable that a launch file sets, its values, each with a file.
    variables: dict[str, dict[str, str]] = field(default_factory=dict)
    #: Example values. They help to load the application, and are never deployed.
    samples: dict[str, str] = field(default_factory=dict)
    #: The Python version that the team uses, and the file that names it.
    python: tuple[str, str] | None = None
    #: The Dockerfile, if it installs system packages.
    image_file: str = ""
    #: The files that start a RabbitMQ container.
    rabbitmq_files: list[str] = field(default_factory=list)

    @property
    def workers(self) -> list[Command]:
        """The workers' commands."""
        return [command for command in self.commands if command.is_worker]

    @property
    def examples(self) -> dict[str, str]:
        """One value for each variable, from the launch files or else the samples."""
        return self.samples | {name: next(iter(values)) for name, values in self.variables.items()}


def read(files: Iterable[Path], source: Path, given: Sequence[Command] = ()) -> Evidence:
    """Read a source's files. The `given` commands replace those of their kind. Raises OSError."""
    found = Evidence()
    files = set(files)
    # A release has no .env files, so they are not among the given files.
    for folder, children, entries in os.walk(source):
        children[:] = [name for name in children if name not in (".git", "node_modules") and "pyvenv.cfg" not in entries]
        files |= {file for name in entries if SAMPLE_FILE.match(str((file := Path(folder, name)).relative_to(source)))}
    paths = [file.relative_to(source) for file in files if file.is_file() and not file.is_symlink() and file.stat().st_size < MAX_BYTES]
    names = sorted((str(path) for path in paths if not {*IGNORED, ".github"} & set(path.parts)), key=lambda name: (_rank(name), name))
    for name in sorted(filter(SAMPLE_FILE.match, map(str, paths)), key=lambda name: (name not in names, _rank(name), name)):
        with suppress(EditError):
            found.samples = env_file.read(source / name, strict=False) | found.samples
    services: list[tuple[str, Service]] = []
    for name in names:
        if Path(name).name in VERSION_FILES or launch_files.reader_of(Path(name).name):
            text = (source / name).read_text("utf-8-sig", "replace")
            _note_versions(found, name, text)
            if re.search("(?i)celery|dockerfile|containerfile", name + text):
                services += [(name, service) for service in launch_files.read(Path(name).name, text)]
    for name, service in services:
        if _rank(name) < DEVELOPMENT_RANK and re.search("(?i)celery|dockerfile|containerfile", f"{name} {service}"):
            for variable, value in service.variables.items():
                if not re.search(r"[${%]", text := _expanded(value, {})):
                    found.variables.setdefault(variable, {}).setdefault(text, name)
    launched = [command for name, service in services for command in _commands(name, service, found.examples)]
    for is_worker in (True, False):
        own = [one for one in given if one.is_worker == is_worker]
        found.commands += own or _best(one for one in launched if one.is_worker == is_worker)
    return found


def _note_versions(found: Evidence, name: str, text: str) -> None:
    if version := re.search(VERSION_FILES.get(Path(name).name) or IMAGE, text):
        found.python = found.python or (version[1], name)
    if RABBITMQ_IMAGE.search(text):
        found.rabbitmq_files.append(name)
    if IMAGE_FILE.fullmatch(Path(name).name) and INSTALLS_PACKAGES.search(text) and not OTHER_IMAGE.search(text):
        found.image_file = found.image_file or name


def _commands(file: str, service: Service, examples: dict[str, str]) -> Iterator[Command]:
    """Yield a service's commands. A script may do anything, so only its plain commands that name an application count."""
    near = Path(os.path.normpath(Path(file).parent / service.directory))
    known = examples | {name: _expanded(value, examples) for name, value in service.variables.items()}
    for line in service.commands:
        for command in commands.read(_expanded(line, known), file, near, only_plain=not service.name):
            command.service, command.copies = service.name, service.copies
            command.options.setdefault("--app", known.get("CELERY_APP", ""))
            # These variables are for a developer's machine.
            if _rank(file) == DEVELOPMENT_RANK:
                command.variables, command.withheld = {}, [*command.withheld, *command.variables]
            if service.copies and (service.name or command.application):
                yield command


def _best(launched: Iterable[Command]) -> list[Command]:
    """Return the commands for production. A Procfile and a Compose file often describe the same worker, so the first file counts."""
    ranked, files = sorted(launched, key=lambda one: _rank(one.origin)), dict[object, str]()
    best = {(one.origin, one.service, str(one)): one for one in ranked if _rank(one.origin) == _rank(ranked[0].origin)}.values()
    return [one for one in best if files.setdefault((one.application, frozenset(one.names("--queues"))), one.origin) == one.origin]


def _rank(name: str) -> int:
    if PRODUCTION.search(name):
        return 0
    if DEVELOPMENT.search(name) or re.search("(?i)override|devcontainer|makefile|justfile|pipfile|pytest|tox", name):
        return DEVELOPMENT_RANK
    return 1


def _expanded(text: str, variables: dict[str, str]) -> str:
    return REFERENCE.sub(lambda match: variables.get(match[1] or match[3]) or match[2] or match[0], text)
