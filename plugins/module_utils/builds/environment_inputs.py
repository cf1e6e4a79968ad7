"""The inputs that determine the dependencies in a release's virtual environment, and the key that is derived from them."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from ..host.private_environment import SECRET
from . import host_configuration
from .build_home import LINKED
from .build_system import DEFAULT_BUILDERS, builders
from .requirements_file import HASH, SOURCE, without_logins

#: A requirement or a --find-links option with a path in the application's source. Extras, a marker or options may follow the path.
LOCAL = re.compile(rf"(?P<option>--find-links )?{re.escape(SOURCE)}/?(?P<path>.*?)(\[[\w\s,.-]*\])?(\s*;.*| --?[A-Za-z].*)?")
#: A URL that names a Git commit or a wheel. A wheel's file name contains its version.
FIXED_URL = re.compile(r"[@/]([0-9a-f]{40}|[0-9a-f]{64})(\.zip|\.tar\.gz)?($|[#\s;])|\.whl($|[#?\s;])")
#: Variables that name files whose content affects the installation.
FILE_VARIABLES = ("PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT", "PIP_REQUIREMENT", "UV_CONSTRAINT", "UV_BUILD_CONSTRAINT", "UV_OVERRIDE")
#: Suffixes of source files that need a compiler.
COMPILED = (".c", ".cc", ".cpp", ".cxx", ".f", ".f90", ".go", ".pyx", ".rs")


def digests(top: Path, paths: Iterable[Path]) -> dict[str, str]:
    """Return the SHA-256 of each regular file among `paths`, by its path relative to `top`."""
    found = {}
    for path in paths:
        if path.is_file():
            with path.open("rb") as file:
                found[str(path.relative_to(top))] = hashlib.file_digest(file, "sha256").hexdigest()
    return found


def installer_settings(environment: Mapping[str, str], configured: Iterable[str]) -> dict[str, object]:
    """Return the variables and files that affect which packages are installed and how they are compiled.

    Credentials and proxies are omitted, because a new token must not cause a rebuild.

    Args:
        environment: The build's environment, with pip's options as variables.
        configured: The names of the variables that the inventory sets.
    """
    names = {*configured, *(name for name in environment if name.startswith(("PIP_", "UV_")))} & environment.keys()
    settings: dict[str, object] = {}
    for name in names:
        if not (SECRET.search(name) or host_configuration.NEUTRAL.fullmatch(name) or name.lower().endswith("_proxy")):
            value = without_logins(environment[name])
            for token in sorted(host_configuration.url_tokens(value)):
                value = value.replace(token, "")
            settings[name] = value
    files = [Path(path) for name in FILE_VARIABLES for path in environment.get(name, "").split()]
    files += host_configuration.uv_files(environment).values()
    return settings | {str(file): without_logins(file.read_text(errors="replace")) for file in files if file.is_file()}


class Inputs:
    """The inputs of an unpacked release. Create it before the build rewrites the requirements files.

    The application's own packages are not part of the key, because each release installs them again.
    """

    def __init__(self, release: Path) -> None:
        self._release = release
        self._manifest = json.loads((release / "release.json").read_text())
        self.build_id: str = self._manifest.get("build_id", "")
        self._lines = {name: self._read(name) for name in ("requirements.txt", "constraints.txt")}
        self._files = [*release.glob("runtime/**/*"), *release.glob("vendor/*"), release / "runtime-constraints.txt"]
        #: The requirement lines for the application's wheel and for directories in its source.
        self.local_requirements = [f"./wheels/{wheel.name}" for wheel in sorted(release.glob("wheels/*.whl"))]
        #: The directories that are built as packages.
        self.projects = [release / "app"] if self._manifest["install"] else []
        for line in (*self._lines["requirements.txt"], *self._lines["constraints.txt"]):
            if local := LOCAL.fullmatch(line):
                path = release / "app" / local["path"]
                if not path.is_dir():
                    self._files.append(path)
                elif local["option"]:
                    self._files += [file for file in path.iterdir() if file.name.endswith(LINKED)]
                else:
                    self.local_requirements.append(line)
                    self.projects.append(path)

    def _read(self, name: str) -> list[str]:
        """Return a requirements file's lines without logins, and without the comments that name their origin."""
        return [without_logins(line.rsplit("  # ", 1)[0]) for line in (self._release / name).read_text().splitlines()]

    def key(self, host: Mapping[str, object]) -> str:
        """Return a digest that is equal for releases with the same dependencies. `host` holds the inputs from outside the release."""
        manifest = {name: value for name, value in self._manifest.items() if name not in ("python_path", "build_commands")}
        inputs = [self._lines, digests(self._release, self._files), manifest, len(self.local_requirements), host]
        return hashlib.sha256(json.dumps(inputs, sort_keys=True).encode()).hexdigest()

    def mutable_urls(self) -> list[str]:
        """Return the requirements whose content can change although their text does not, such as a Git branch.

        Query strings are omitted, because they may contain a token.
        """
        urls = [line for lines in self._lines.values() for line in lines if "://" in line and not line.startswith("-")]
        return [line.partition("?")[0] for line in urls if not (HASH.search(line) or FIXED_URL.search(line))]

    def has_compiled_code(self) -> bool:
        """Return whether a project has sources for a compiler. Without a compiler, its build could skip an optional extension silently."""
        return any(path.suffix in COMPILED for project in self.projects for path in project.rglob("*"))

    def build_requirements(self) -> list[tuple[str, ...]]:
        """Return the distinct, non-empty lists of the projects' build requirements."""
        declared = [builders(project) for project in self.projects]
        return sorted({DEFAULT_BUILDERS if names is None else tuple(names) for names in declared} - {()})
