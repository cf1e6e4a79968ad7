"""Lock files of uv, Poetry and Pipenv: read as requirements with hashes, as the tool that wrote one exports it."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .required_python import read_toml
from .requirements_file import BadRequirements, Line, parse, project_name, without_logins


@dataclass(frozen=True)
class Tool:
    """The program that writes a kind of lock files, and its arguments."""

    program: str
    #: What fails if the lock file does not match its project, and what prints the requirements.
    check: tuple[str, ...]
    export: tuple[str, ...]
    extra: str
    group: str
    without_hashes: str
    #: What uv installs to run it where the machine does not have it.
    packages: tuple[str, ...] = ()


TOOLS = {
    "uv.lock": Tool(
        program="uv",
        check=("lock", "--check"),
        # Of the lock file as it is; no line of a package index, which would be said once more for the host.
        export=("export", "--frozen", "--no-default-groups", "--no-emit-project", "--no-header", "--no-annotate"),
        extra="--extra",
        group="--group",
        without_hashes="--no-hashes",
    ),
    "poetry.lock": Tool(
        program="poetry",
        check=("check", "--lock"),
        export=("export", "--format=requirements.txt", "--without-urls"),
        extra="--extras",
        group="--with",
        without_hashes="--without-hashes",
        packages=("poetry==2.5.1", "poetry-plugin-export==1.10.1"),
    ),
}


#: Exit code of both if a lock file does not match its project; with another one, uv could not compare them: it needs a Python that the
#: project takes for that, and none may be here.
MISMATCH = 1


def requirements(
    path: Path, top: Path, extras: Sequence[str] = (), groups: Sequence[str] = (), warn: Callable[[str], None] = print, member: str = ""
) -> list[Line]:
    """Return what a lock file holds, for production, as lines of a requirements file.

    They have hashes, unless one of them is a folder or a repository, of which pip can check none.

    Args:
        path: The lock file (`uv.lock`, `poetry.lock`), beside its pyproject.toml.
        top: The application's source.
        extras: Extras of the project that are wanted, too.
        groups: Groups of dependencies that are wanted, too.
        warn: Is told if it could not be compared with its project.
        member: The member of a uv workspace to export instead of its root.

    Raises:
        BadRequirements: if it does not match its project, or cannot be exported.
    """
    tool = TOOLS[path.name]
    checked = _run(tool, tool.check, path)
    if checked.returncode == MISMATCH:
        raise BadRequirements(f"{path.name}: does not match its pyproject.toml: {_told(checked)}")
    if checked.returncode:
        warn(f"{path.name} could not be compared with its pyproject.toml: {_told(checked)}")
    export = (*tool.export, *(f"{tool.extra}={name}" for name in extras), *(f"{tool.group}={name}" for name in groups))
    export += (f"--package={member}",) if member else ()
    lines = parse(_exported(tool, export, path), path.name, top)
    if any(line.address or (line.requirement and line.requirement.url) for line in lines):
        lines = parse(_exported(tool, (*export, tool.without_hashes), path), path.name, top)
    return lines


def pipenv_requirements(path: Path, top: Path) -> list[Line]:
    """Return the default packages of a Pipfile.lock, with their indexes. Raises BadRequirements and OSError."""
    try:
        lock = json.loads(path.read_bytes())
        packages, indexes = lock["default"], [source["url"] for source in lock["_meta"].get("sources", ())]
        # Naming PyPI would override the hosts' mirror.
        lines = [f"--index-url {url}" for url in indexes[:1] if not re.match(r"https://pypi\.(python\.)?org/", url)]
        lines += [f"--extra-index-url {url}" for url in indexes[1:]]
        has_hashes = all(package.get("hashes") for package in packages.values())
        for name, package in packages.items():
            hashes = "".join(f" --hash={digest}" for digest in package["hashes"]) if has_hashes else ""
            lines.append(_pipenv_line(name, package) + hashes)
    except (ValueError, KeyError, TypeError, AttributeError):
        raise BadRequirements(f"{path.name}: is not a valid lock file. Run `pipenv lock`") from None
    declared = read_toml(path.with_suffix("")).get("packages", {})
    if missing := set(map(project_name, declared)) - set(map(project_name, packages)) - {"pip", "setuptools"}:
        raise BadRequirements(f"{path.name}: lacks {min(missing)}, which the Pipfile lists. Run `pipenv lock`")
    return parse("\n".join(lines), path.name, top)


def _pipenv_line(name: str, package: dict[str, Any]) -> str:
    extras = f"[{','.join(package['extras'])}]" if package.get("extras") else ""
    marker = f" ; {package['markers']}" if package.get("markers") else ""
    if "git" in package:
        subdirectory = f"#subdirectory={package['subdirectory']}" if package.get("subdirectory") else ""
        return f"{name}{extras} @ git+{package['git'].removeprefix('git+')}@{package['ref']}{subdirectory}{marker}"
    if place := package.get("path") or package.get("file"):
        return f"{name}{extras} @ {place}{marker}" if "://" in place else f"./{place}{extras}"
    return f"{name}{extras}{package['version']}{marker}"


def _exported(tool: Tool, arguments: tuple[str, ...], path: Path) -> str:
    """Return what the tool exports.

    Raises:
        BadRequirements: if it fails.
    """
    exported = _run(tool, arguments, path)
    if exported.returncode:
        raise BadRequirements(f"{path.name}: cannot be exported: {_told(exported)}")
    return exported.stdout


def _told(completed: subprocess.CompletedProcess[str]) -> str:
    """Return the end of what a tool says, on one line, without logins."""
    lines = without_logins(completed.stderr or completed.stdout).split("\n")
    # Poetry prints its warnings after its errors.
    return " ".join([line for line in lines if line.startswith("Error: ")][:5] or lines[-5:]).strip()


def _run(tool: Tool, arguments: tuple[str, ...], path: Path) -> subprocess.CompletedProcess[str]:
    """Run the tool beside the lock file.

    Raises:
        BadRequirements: if there is no such tool, and none can be had.
    """
    places = f"{Path(sys.executable).parent}{os.pathsep}{os.environ.get('PATH', os.defpath)}"
    # Set for Ansible's own environment, it would name that one.
    environment = {name: value for name, value in os.environ.items() if name not in ("VIRTUAL_ENV", "PYTHONPATH", "PYTHONHOME")}

    def run(*command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(  # noqa: S603
            command, cwd=path.parent, env=environment, capture_output=True, text=True, errors="replace", stdin=subprocess.DEVNULL
        )

    if program := shutil.which(tool.program, path=places):
        done = run(program, *arguments)
        if not (required := re.search(r"Required uv version `([^`]+)`", done.stderr)):
            return done
        # The project refuses the bundled uv. The team's own is probably on the PATH.
        for other in filter(None, (shutil.which("uv", path=place) for place in os.get_exec_path())):
            if required[0] not in (done := run(other, *arguments)).stderr:
                return done
        raise BadRequirements(f"{path.name}: the project requires uv {required[1]}. Put that version on the PATH of the controller")
    missing = f"{path.name}: exporting this file requires {tool.program}, which is not installed on the controller"
    uv = shutil.which("uv", path=places)
    if not (uv and tool.packages):
        raise BadRequirements(missing)
    by_uv = (uv, "tool", "run", f"--python={sys.executable}", *(f"--with={package}" for package in tool.packages), tool.program)
    # By itself, since a failure to install it has the exit code of a lock file that does not match.
    installed = run(*by_uv, "--version")
    if installed.returncode:
        raise BadRequirements(f"{missing}, and uv cannot install it: {_told(installed)}")
    return run(*by_uv, *arguments)
