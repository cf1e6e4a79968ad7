"""Read the revisions of an application on a host, and link their units into systemd."""

from __future__ import annotations

import fcntl
import fnmatch
import glob
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..host.drop_ins import PLATFORM
from ..host.ownership import CONTAINERS, UNITS, container_of, links_to_revision
from ..host.pending_files import DISK, Files
from ..host.systemd_units import SERVICE_KINDS, Systemd, digest, remove_files, replace_link
from . import overlap_units

#: The link from a revision to its release.
RELEASE = "release"
#: The link from an application's directory to the default target of a rollback.
PREVIOUS = "previous"
#: The directory in a revision with the units of scheduled companions.
TIMERS = "timers"
LOCK = "/run/celery-revision.lock"


@contextmanager
def locked(suffix: str = "") -> Iterator[None]:
    """Hold the lock for changes to this host's applications. A module can keep running after its controller was killed.

    A `suffix` selects a separate lock.
    """
    with open(LOCK + suffix, "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def contents_of(folder: str, patterns: list[str], files: Files = DISK) -> Iterator[str]:
    """Yield the relative paths of the files and links below a folder that match a pattern, in a fixed order."""
    for top, folders, others in files.walk(folder):
        for name in sorted(others + [name for name in folders if files.is_link(os.path.join(top, name))]):
            path = os.path.relpath(os.path.join(top, name), folder)
            if any(fnmatch.fnmatch(path, pattern) for pattern in patterns):
                yield path


def identity(folder: str, paths: list[str], files: Files = DISK) -> str:
    """Return a digest of the names, contents and modes of files, and of the targets of links."""
    parts: list[str | bytes] = []
    for path in sorted(paths):
        full = os.path.join(folder, path)
        parts.append(path)
        if files.is_link(full):
            parts.append(files.read_link(full))
        else:
            parts += [f"{files.mode(full):o}", files.read_bytes(full)]
    return digest(*parts)


def shared_digest(revision: str, files: Files = DISK) -> str:
    """Return a digest of the files in a revision's directory that all services share: everything except the units."""
    paths = [path for path in contents_of(revision, ["*"], files) if not path.startswith(("units/", f"{TIMERS}/"))]
    return identity(revision, paths, files)


def settings_digest(revision: str) -> str:
    """Return a digest of the settings and secrets in a revision's directory."""
    return identity(revision, list(contents_of(revision, ["*.env", "credentials/*"])))


def unit_text(revision: str, unit: str) -> list[str]:
    """Return the lines of a unit's file in a revision's directory, except the lines that name a container's release."""
    name = units_of(revision).get(unit)
    lines = Path(revision, "units", name).read_text(encoding="utf-8").splitlines() if name else []
    return [line for line in lines if not line.startswith(("Image=", "Environment=WORKER_RELEASE="))]


def unit_of(path: str) -> str:
    """Return the name of the service that a unit file or container file defines."""
    return f"{os.path.splitext(os.path.basename(path))[0]}.service"


def units_of(revision: str, files: Files = DISK) -> dict[str, str]:
    """Return the unit files in a revision's directory, by unit name."""
    return {unit_of(name): name for name in files.names(os.path.join(revision, "units"))}


def has_started(systemd: Systemd, revision: str) -> bool:
    """Return whether every service has started with a revision since the host booted, even if it was stopped later."""
    shared = shared_digest(revision)
    return all(systemd.mark_of_running(unit) == systemd.mark(unit, shared) for unit in units_of(revision))


def linked_units(application: str) -> list[str]:
    """Return the names of an application's units. Unrelated units may have similar names, but are not links into a revision."""
    prefix = f"celery-{glob.escape(application)}-"
    files = [f"{UNITS}/{prefix}%s.service", f"{CONTAINERS}/{prefix}%s.container"]
    found = [path for kind in SERVICE_KINDS for file in files for path in glob.glob(file % kind)]
    return sorted({unit_of(path) for path in found if links_to_revision(path)})


def link_unit(path: str) -> None:
    """Install and enable the service that a file of a revision defines."""
    unit = unit_of(path)
    enabled = f"{UNITS}/multi-user.target.wants/{unit}"
    # Link the drop-in first, because the service would run as root without it.
    replace_link(f"{UNITS}/{unit}.d/{PLATFORM}", os.path.join(os.path.dirname(os.path.dirname(path)), PLATFORM))
    if path.endswith(".container"):
        # Remove any plain unit file of the same name, which would hide the unit that Podman generates.
        remove_files(f"{UNITS}/{unit}", enabled)
        replace_link(container_of(unit), path)
    else:
        remove_files(container_of(unit))
        replace_link(f"{UNITS}/{unit}", path)
        # Create the link directly, because `systemctl enable` would resolve the link, and so pin this revision.
        replace_link(enabled, f"{UNITS}/{unit}")


def remove_unit(systemd: Systemd, unit: str) -> bool:
    """Stop a service and remove its unit files; False if there were none.

    Raises:
        UnitError: if it does not stop.
    """
    if copies := overlap_units.copies_of(systemd, unit):
        systemd("stop", unit, *copies)
    removed = systemd.remove(unit, files=[f"{UNITS}/{unit}.d/{PLATFORM}", container_of(unit)])
    overlap_units.clean_up(systemd, [unit])
    return removed
