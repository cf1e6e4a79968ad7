"""The drop-in with an application's account, settings and sandbox."""

from __future__ import annotations

import os

from .ownership import UNITS, contains, remove_if_empty
from .systemd_units import Systemd

#: The drop-in's file name, in a revision and for each unit.
PLATFORM = "platform.conf"


def path_of(name: str) -> str:
    """Return the path of the drop-in for a service, whose name is given without `.service`."""
    return f"{UNITS}/{name}.service.d/{PLATFORM}"


def remove(systemd: Systemd, top: str, *names: str) -> None:
    """Remove the drop-ins of these services, if they belong to the application whose directory is `top`.

    Raises:
        OSError: if a file cannot be removed.
    """
    for name in names:
        path = path_of(name)
        if _belongs_to(path, top):
            systemd.discard(path)
            remove_if_empty(os.path.dirname(path))


def _belongs_to(path: str, top: str) -> bool:
    if os.path.islink(path):
        return os.readlink(path).startswith(f"{top}/")
    return contains(path, f"EnvironmentFile={top}/")
