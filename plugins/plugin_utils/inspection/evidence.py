"""Reads how a team starts Celery: Procfiles, Compose files, Dockerfiles, units, supervisord files, scripts and sample .env files."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from . import commands, env_file, native
from .commands import Command
from .questions import InspectionError
from .search import DEVELOPMENT, IGNORED, PRODUCTION

LAUNCH_FILE = re.compile(r"(?i)(procfile|.*dockerfile|containerfile).*|.*\.(ya?ml|service|conf|ini|sh)(\.j2)?|(fly|pyproject)\.toml|[\w-]+")
SAMPLE_FILE = re.compile(
    r"(?i)(?=(.*[/._-])?(dot)?envs?([/._-]|$))(?!.*\.(py|md|html)$).*(example|sample|template|tm?pl|dist|defaults)(?![a-z])"
)
ASSIGNMENT = re.compile(r"""(?m)(?:^ENV +(?=\w+ )(\w+) +|\b([A-Z][A-Z0-9_]+)=)["']?([^\s"']*[^\s"',])""")
REFERENCE = re.compile(r"\$\{(\w+)(?::?[-=]([^}]*))?\}|\$(\w+)")
IMAGE = re.compile(r"""(?m)^(?:FROM .*\bpython:?|ARG PYTHON\w*=["']?)(3\.\d+)""")
#: Other files that name the team's Python.
VERSION_FILES = dict.fromkeys((".python-version", "runtime.txt"), r"\b(3\.\d+)")
VERSION_FILES |= dict.fromkeys(("Pipfile", ".tool-versions", "mise.toml"), r"""(?m)^python(?:_version)?[ ="']+(3\.\d+)""")
IMAGE_FILE = re.compile(r"(?i)(.*dockerfile|containerfile).*")
#: A Dockerfile for another server, which mentions neither Python nor its tools.
OTHER_IMAGE = re.compile(r"(?ims)\A(?!.*(python|\bpip|\buv\b|poetry|celery|requirements)).*^FROM ")
RABBITMQ_IMAGE = re.compile(r"""(?m)^\s*image: *["']?\S*\brabbitmq\b""")
MAX_BYTES = 256 * 1024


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
    #: For each Dockerfile, the system packages that it installs, by package manager.
    system_packages: dict[str, dict[str, list[str]]] = field(default_factory=dict)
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
        with suppress(InspectionError):
            values = env_file.read(source / name, strict=False)
            found.samples = values | found.samples
            _record(found, name, [item for item in values.items() if PRODUCTION.search(item[1])])
    lines = []
    for name in names:
        is_version = Path(name).name in VERSION_FILES
        if not is_version and not LAUNCH_FILE.fullmatch(Path(name).name):
            continue
        text = (source / name).read_text("utf-8-sig", "replace")
        if version := re.search(VERSION_FILES.get(Path(name).name) or IMAGE, text):
            found.python = found.python or (version[1], name)
        found.rabbitmq_files += [name] if RABBITMQ_IMAGE.search(text) else []
        if IMAGE_FILE.fullmatch(Path(name).name) and not OTHER_IMAGE.search(text) and (packages := native.installed_by(text)):
            found.system_packages[name] = packages
        for part, directory in _compose_services(text) if "compose" in name and name.endswith("ml") else [(text, "")]:
            plain = re.sub(r"\\\n", " ", re.sub(r"(?m)^\s*[#;].*", "", part))
            if re.search("(?i)celery|dockerfile|containerfile", name + plain):
                _record(found, name, [(first or second, value) for first, second, value in ASSIGNMENT.findall(_expanded(plain, {}))])
                lines += [(name, line, Path(os.path.normpath(Path(name).parent / directory))) for line in plain.splitlines()]
    # A development image has further tools, so it counts only if there is no other.
    if any(_rank(name) < 2 for name in names if IMAGE_FILE.fullmatch(Path(name).name)):
        found.system_packages = {name: packages for name, packages in found.system_packages.items() if _rank(name) < 2}
    known = found.examples
    launched = [command for name, line, near in lines for command in commands.read(_expanded(line, known), name, near)]
    for one in launched:
        one.options.setdefault("--app", known.get("CELERY_APP", ""))
        # These variables are for a developer's machine.
        if _rank(one.origin) == 2:
            one.variables, one.withheld = {}, [*one.withheld, *one.variables]
    for is_worker in (True, False):
        found.commands += [one for one in given if one.is_worker == is_worker] or _best(
            one for one in launched if one.is_worker == is_worker
        )
    return found


def _best(launched: Iterable[Command]) -> list[Command]:
    """Return the commands for production. A Procfile and a Compose file often describe the same worker, so the first file counts."""
    ranked, files = sorted(launched, key=lambda one: _rank(one.origin)), dict[object, str]()
    best = {(one.origin, str(one)): one for one in ranked if _rank(one.origin) == _rank(ranked[0].origin)}.values()
    return [one for one in best if files.setdefault((one.application, frozenset(one.names("--queues"))), one.origin) == one.origin]


def _rank(name: str) -> int:
    is_development = DEVELOPMENT.search(name) or re.search("(?i)override|devcontainer|makefile|justfile|pipfile|pyproject|pytest|tox", name)
    return 0 if PRODUCTION.search(name) else 2 if is_development else 1


def _record(found: Evidence, file: str, variables: Iterable[tuple[str, str]]) -> None:
    for name, value in variables:
        if _rank(file) < 2 and not re.search(r"[${%]", value):
            found.variables.setdefault(name, {}).setdefault(value, file)


def _expanded(text: str, variables: dict[str, str]) -> str:
    return REFERENCE.sub(lambda match: variables.get(match[1] or match[3]) or match[2] or match[0], text)


def _compose_services(text: str) -> Iterator[tuple[str, str]]:
    """Yield each service's name, command and variables as lines of a script, with its build context."""

    def joined(value: object) -> str:
        return " ".join(map(str, value)) if isinstance(value, list) else str(value or "")

    try:
        for name, service in yaml.safe_load(re.sub(r" !(reset|override)\b", "", text))["services"].items():
            variables, build = service.get("environment"), service.get("build") or ""
            variables = [f"{key}={value}" for key, value in variables.items() if value] if isinstance(variables, dict) else variables
            command = f"{joined(service.get('entrypoint'))} {joined(service.get('command'))}"
            # YAML keeps the line breaks of indented options.
            script = "\n".join([str(name), re.sub(r"\\?\n\s*(?=-)", " ", command), joined(variables)])
            yield script, str(build.get("context", "") if isinstance(build, dict) else build)
    except (yaml.YAMLError, AttributeError, KeyError, TypeError, ValueError):
        yield text, ""
