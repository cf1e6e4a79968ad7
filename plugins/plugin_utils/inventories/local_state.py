"""Filters that give each environment its own lab and Compose project, and find those that were named after a shared directory."""

from __future__ import annotations

import re
from pathlib import Path

from .inventory_layout import GENERIC, from_sources
from .inventory_sources import stem, text_of
from .lab_containers import lab_id


def lab_location(inventory: str) -> dict[str, str]:
    """Return the path that identifies the lab of an inventory directory or file, and the file for its hosts' addresses."""
    path = Path(inventory)
    addresses = path.parent / f".{path.name}.lab.yml"
    if addresses.exists() or (path.is_file() and not _owns_directory_lab(path)):
        return {"path": inventory, "addresses": str(addresses)}
    directory = str(path.parent) if path.is_file() else inventory
    return {"path": directory, "addresses": f"{directory}/lab.yml"}


def _owns_directory_lab(file: Path) -> bool:
    siblings = from_sources((file,)).siblings
    written = text_of(file.parent / "lab.yml")
    if stem(file) in GENERIC or not siblings:
        return True
    if owner := re.search(r"(?m)^# Inventory: (.*)$", written):
        return owner[1] == file.name
    if any(stem(sibling) in GENERIC for sibling in siblings):
        return False
    hosts = set(re.findall(r"(?m)^ +(\S+):\n +ansible_host:", written))
    return bool(hosts) and {"lab", *hosts} <= set(re.findall(r"[\w.-]+", text_of(file)))


def compose_directory(source: str, parent: str, project: str) -> str:
    """Return the directory in `parent` for the Compose project of an inventory source."""
    found = from_sources((Path(source),))

    def owner(directory: Path) -> Path | None:
        recorded = text_of(directory / "inventory-source").removesuffix("\n")
        return from_sources((Path(recorded),)).path if recorded and Path(recorded).exists() else None

    named, earlier, unique = (Path(parent, name) for name in (found.name, found.directory.name, f"{found.name}-{lab_id(str(found.path))}"))
    if own := [directory for directory in (named, earlier, unique) if owner(directory) == found.path]:
        return str(own[0])
    if not owner(earlier) and re.search(rf"""(?m)^name: ["']?{re.escape(project)}["']?$""", text_of(earlier / "compose.yml")):
        return str(earlier)
    return str(unique if owner(named) else named)
