"""Composes the command that upgrades pinned packages with the project's own tool."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Collection
from pathlib import Path

from packaging.requirements import Requirement

from ...module_utils.builds import pins
from ...module_utils.builds.requirements_file import BadRequirements, Line, parse
from .manifests import Manifest

#: The packages whose pins may have to move with Celery's, in the order in which they are tried.
RELATED = (
    r"celery|kombu|billiard|vine|amqp",
    r"click.*|tzdata|tzlocal|python-dateutil|prompt-toolkit|async-timeout|redis|.*celery.*|flower",
)


def _new_pins(lines: list[Line], names: Collection[str], python: str, runtime: Path) -> list[str]:
    """Return the pins that change if these packages are upgraded; none if no versions fit together."""
    pinned = {line.name: line.requirement for line in lines if line.requirement and not line.requirement.url and not line.is_constraint}
    for count in range(len(RELATED) + 1):
        free = {name for name in pinned if name in names or re.fullmatch("|".join(RELATED[:count]), name)}
        bare = {name: name + (f"[{','.join(sorted(pinned[name].extras))}]" if pinned[name].extras else "") for name in free}
        try:
            resolved = pins.resolve([bare.get(name, str(requirement)) for name, requirement in pinned.items()], python, runtime, {})
        except BadRequirements:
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


def command(manifest: Manifest, lines: list[Line], wanted: list[str], python: str, runtime: Path) -> str:
    """Return a shell command that satisfies the requirements `wanted`, such as celery>=5.4; '' if none was found."""
    extras = {line.name: line.requirement.extras for line in lines if line.requirement}
    needs = [Requirement(one) for one in wanted]
    for need in needs:
        need.extras = extras.get(need.name, set())
    tools = {"uv.lock": "uv add --no-sync", "poetry.lock": "poetry add --lock", "Pipfile.lock": "pipenv upgrade"}
    if tool := (tools | {"pyproject.toml": "uv add --frozen"}).get(manifest.file):
        text = f"{tool} {shlex.join(map(str, needs))}"
    elif manifest.file.endswith(".txt") and (new := _new_pins(applicable(lines, python), [need.name for need in needs], python, runtime)):
        # pip has no command for this.
        source = Path(manifest.file).with_suffix(".in")
        words = [str(source) if (manifest.directory / source).is_file() else manifest.file, "-o", manifest.file]
        words += ["--generate-hashes"] * any("--hash" in line.text for line in lines)
        words += ["--emit-index-url", "--emit-find-links"] * any(line.options for line in lines)
        options = f"--quiet --no-header --no-annotate --universal --python-version {python} --overrides -"
        text = f"printf '%s\\n' {shlex.join(new)} | uv pip compile {options} {shlex.join(words)}"
    else:
        return ""
    directory = os.path.relpath(manifest.project)
    return text if directory == "." else f"(cd {shlex.quote(directory)} && {text})"
