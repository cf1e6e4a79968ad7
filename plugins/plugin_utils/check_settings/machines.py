"""Checks the host's name and disks, and the controller's Python packages."""

from __future__ import annotations

import importlib.metadata
import re
import sys
from collections.abc import Iterable

from .report import Report
from .variables import HostVariables

#: The names of hosts become labels, file names and parts of patterns.
HOST_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?")
#: Free MiB with which a deployed service can still be reconfigured. The run may be the remedy for its full disk.
REPAIR_SPACE_MB = 32


def check_host_name(host: str, report: Report) -> None:
    """Report a name with characters that the roles cannot use."""
    if not HOST_NAME.fullmatch(host):
        report.add(host, "is not a valid host name", "names of letters, digits, . _ and -", file="hosts.yml")


def check_disks(variables: HostVariables, report: Report) -> None:
    """Report the probed directories that are read-only or lack space."""
    for disk in variables.probe.disks:
        free = disk["free_mb"]
        needed = disk["needed_mb"]
        if not disk["writable"]:
            finding = "is on a read-only disk"
        elif free >= needed:
            continue
        elif disk.get("deployed") and free >= REPAIR_SPACE_MB:
            report.warnings.append(f"{disk['path']} on {variables.host} has only {free} MB free, but needs {needed} MB.")
            continue
        else:
            finding = f"has {free} MB free"
        allowed = f"a directory on a writable disk with at least {needed} MB free"
        report.add(disk["path"], finding, allowed, file=f"none, this is the file system {disk['mount']} on {variables.host}")


def check_controller_packages(role: str, packages: Iterable[str], report: Report) -> None:
    """Report the Python packages that a role needs and the controller lacks."""
    for package in packages:
        try:
            importlib.metadata.version(package)
        except importlib.metadata.PackageNotFoundError:
            allowed = f"a controller that has it, because the role {role} needs it. Run: {sys.executable} -m pip install {package}"
            report.add(package, "is not installed", allowed, file="none, this is a Python package on the controller")
