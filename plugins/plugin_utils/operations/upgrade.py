"""The operation `upgrade`."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

from ..commands import command
from ..reports.upgrade import has_substitutes, python_change, upgrade_report
from .options import RefusedError

Facts = Mapping[str, Any]
RUNBOOK = "docs/runbooks/UpgradePackages.md"


def plan(
    _: Facts, *, host: str, simulation: str, names: Sequence[str], applications: Sequence[str], services: Sequence[str], duties: Facts
) -> dict[str, bool]:
    """Decide how to upgrade one machine. Refuse if its releases would lose their Python.

    Args:
        host: the machine.
        simulation: the output of `apt-get --simulate`.
        names: its inventory names.
        applications: the inventory names that have a release.
        services: the inventory names that run workers or beat.
        duties: the queues, beat and drain state of each host that the status check has reached.

    Returns:
        `installs`: whether packages are due.
        `has_services`: whether the machine runs workers or beat.
        `drains`: whether to drain it. A drain lasts as long as the longest task, so it must not stall a queue.
    """
    if not set(names).isdisjoint(applications) and (change := python_change(simulation)):
        raise RefusedError(
            f"apt would upgrade Python from {change} on {host}, but the running release was built for the installed version. "
            "No package was changed. Restore the apt sources of the host's Debian release. "
            f"To move to the next release, see {RUNBOOK}."
        )
    installs = bool(re.search("(?m)^Inst ", simulation))
    own = [name for name in names if name in services]
    return {"installs": installs, "has_services": bool(own), "drains": installs and bool(own) and has_substitutes(own, duties)}


def report(_: Facts, *, host: str, result: Facts, reboot_marker: Facts, kernel_link: Facts, kernel: str, check: bool) -> dict[str, str]:
    """Return the `text` for one machine, and an `error` if a managed service still uses replaced libraries.

    Args:
        host: the machine.
        result: the result of the module `upgrade_record`.
        reboot_marker: the stat of /run/reboot-required, which exists only where unattended-upgrades is installed.
        kernel_link: the stat of /vmlinuz, which links to the newest kernel.
        kernel: the version of the running kernel.
        check: whether the run is in check mode.
    """
    text = upgrade_report(result, host)
    newest = PurePosixPath(kernel_link.get("lnk_source", "")).name
    if reboot_marker["exists"] or newest not in ("", f"vmlinuz-{kernel}"):
        text += f"\n  This host needs a reboot. Reboot hosts one at a time (see {RUNBOOK})."
    outdated = "" if check else ", ".join(result["outdated"])
    return {
        "text": text,
        "error": outdated and f"These services still use replaced libraries: {outdated}. Run `{command('upgrade')}` again.",
    }
