"""Composes the commands that pin or upgrade packages with the project's own tool."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from collections.abc import Collection
from pathlib import Path

from packaging.requirements import Requirement

from ...module_utils.builds import pins
from ...module_utils.builds.requirements_file import BadRequirements, Line, parse
from .manifests import KEEP_OPTIONS, Manifest
from .questions import Obstacle

#: The packages whose pins may have to move with Celery's, in the order in which they are tried.
RELATED = (
    r"celery|kombu|billiard|vine|amqp",
    r"click.*|tzdata|tzlocal|python-dateutil|prompt-toolkit|async-timeout|redis|.*celery.*|flower",
)


def _new_pins(lines: list[Line], names: Collection[str], python: str, runtime: Path) -> list[str]:
    """Return the pins that change if these packages are upgraded. Raises BadRequirements if no versions fit together."""
    pinned = {line.name: line.requirement for line in lines if line.requirement and not line.requirement.url and not line.is_constraint}
    for count in range(len(RELATED) + 1):
        free = {name for name in pinned if name in names or re.fullmatch("|".join(RELATED[:count]), name)}
        bare = {name: name + (f"[{','.join(sorted(pinned[name].extras))}]" if pinned[name].extras else "") for name in free}
        try:
            resolved = pins.resolve([bare.get(name, str(requirement)) for name, requirement in pinned.items()], python, runtime, {})
        except BadRequirements:
            if count == len(RELATED):
                raise
            continue
        found = {line.name: line.version for line in applicable(parse(resolved, "pins", runtime), python) if line.name in free}
        return [f"{bare[name]}=={version}" for name, version in found.items() if not pinned[name].specifier.contains(version)]
    return []


def applicable(lines: list[Line], python: str) -> list[Line]:
    """Return the requirements that a host with this Python would install, without their markers."""
    host = {"python_version": ".".join(python.split(".")[:2]), "python_full_version": f"{python}.0", "sys_platform": "linux"}
    return [
        Line(line.text, line.origin, line.is_constraint, Requirement(str(needed).partition(";")[0]))
        for line in lines
        if (needed := line.requirement) and (not needed.marker or needed.marker.evaluate(host))
    ]


def obstacle(problem: str, manifest: Manifest, lines: list[Line], wanted: list[str], python: str, runtime: Path) -> Obstacle:
    """Return a problem with the command that satisfies `wanted`, such as celery>=5.4, or with the reason why there is none."""
    extras = {line.name: line.requirement.extras for line in lines if line.requirement}
    needs = [Requirement(one) for one in wanted]
    for need in needs:
        need.extras = extras.get(need.name, set())
    tools = {"uv.lock": "uv add --no-sync", "poetry.lock": "poetry add --lock", "Pipfile.lock": "pipenv upgrade"}
    if tool := (tools | {"pyproject.toml": "uv add --frozen"}).get(manifest.file):
        return Obstacle(problem, _in_project(manifest, f"{tool} {shlex.join(map(str, needs))}"))
    try:
        new = manifest.file.endswith(".txt") and _new_pins(applicable(lines, python), [need.name for need in needs], python, runtime)
    except BadRequirements as error:
        # The first line repeats all requirements.
        return Obstacle("\n".join([problem, "The upgrade cannot be resolved with the other pins:", *str(error).splitlines()[1:]]))
    # pip has no command for this.
    text = new and f"printf '%s\\n' {shlex.join(new)} | {_compile(manifest, lines, python)} --overrides -"
    return Obstacle(problem, _in_project(manifest, text) if text else "")


def pin_command(manifest: Manifest, lines: list[Line], python: str) -> str:
    """Return a shell command that pins all packages of a requirements file, and keeps its indexes and hashes."""
    return _in_project(manifest, _compile(manifest, lines, python))


def _compile(manifest: Manifest, lines: list[Line], python: str) -> str:
    source = Path(manifest.file).with_suffix(".in")
    # pipx and `uv tool` do not put the bundled uv on the PATH.
    words = ["uv" if shutil.which("uv") else str(Path(sys.executable).with_name("uv")), "pip", "compile"]
    words += ["--quiet", "--no-header", "--no-annotate", "--universal", "--python-version", python]
    words += [str(source) if (manifest.directory / source).is_file() else manifest.file, "-o", manifest.file]
    words += ["--generate-hashes"] * any("--hash" in line.text for line in lines)
    return shlex.join([*words, *KEEP_OPTIONS * any(line.options for line in lines)])


def _in_project(manifest: Manifest, text: str) -> str:
    directory = os.path.relpath(manifest.project)
    return text if directory == "." else f"(cd {shlex.quote(directory)} && {text})"
