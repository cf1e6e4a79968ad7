#!/usr/bin/python
"""Ansible module `celery_drain`: let a host's workers finish their tasks and take no more, until it is told otherwise."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_drain
short_description: Drain a host of Celery tasks, or return it to service (internal)
description:
  - Stops the workers and beat of all applications on the host at once. Workers finish their running tasks, and return prefetched tasks to
    the broker. The services stay stopped across reboots and deployments until I(state) is C(active).
  - C(active) tries to start every service, and then fails if any did not start.
options:
  state:
    description: Whether the host consumes tasks.
    type: str
    choices: [active, drained]
    required: true
  note:
    description: >-
      For C(drained), a note that records who drained the host and when. An operation that undrains the host afterwards begins its note
      with "for". An existing note is kept, except that an operator's note replaces that of an operation, or of the host itself.
    type: str
    default: ""
  only_note: {description: "For C(active), do nothing unless the host is drained with a note that begins with this text.", type: str}
author: Celery Platform
"""

RETURN = r"""
units:
  description: The units that were stopped or started.
  returned: always
  type: list
note:
  description: The note on the drained host. For C(active), the note from before this run.
  returned: always
  type: str
"""

import os
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host.systemd_units import (
    DRAINED,
    SERVICE_KINDS,
    Systemd,
    UnitError,
    drained_note,
    is_temporary_drain,
    is_unrequested_drain,
    remove_files,
    replace_file,
    result_of,
)
from ..module_utils.releases.overlap_units import copies_of
from ..module_utils.releases.release_history import record_starts
from ..module_utils.releases.revisions import locked

#: The aliases of a machine change the mark at the same time. The mark has its own lock, so that a drain never waits for a switch.
MARK_LOCK = ".drain"


def drain(systemd: Systemd, units: list[str], note: str, check: bool) -> dict[str, Any]:
    """Mark the host as drained and stop the units; return the module's result.

    Raises:
        UnitError: if a unit does not stop.
        OSError: if the mark cannot be written.
    """
    # Otherwise the run that finishes an interrupted operation would end the operator's drain, or `status` would still report a problem.
    is_replaceable = is_temporary_drain(drained_note()) or is_unrequested_drain(drained_note())
    marks = not os.path.exists(DRAINED) or (is_replaceable and not is_temporary_drain(note))
    running = [unit for unit in units if systemd.show(unit)["ActiveState"] not in ("inactive", "failed")]
    if marks and not check:
        with locked(MARK_LOCK):
            replace_file(DRAINED, f"# {note}\ncelery_host_drained 1\n")
    if running and not check:
        code, out = systemd("stop", *running)
        if code:
            raise UnitError(f"systemctl stop: {out.strip()}")
    return {"changed": marks or bool(running), "units": running, "note": note if marks else drained_note()}


def undrain(systemd: Systemd, units: list[str], check: bool) -> dict[str, Any]:
    """Remove the mark and start the units; return the module's result.

    Raises:
        UnitError: if any unit does not start, after all have been tried.
        OSError: if the mark cannot be removed.
    """
    # Including workers that are still finishing their tasks, or that systemd keeps restarting.
    stopped = [unit for unit in units if systemd.show(unit)["ActiveState"] not in ("active", "reloading")]
    result = {"changed": os.path.exists(DRAINED) or bool(stopped), "units": stopped, "note": drained_note()}
    if check:
        return result
    with locked(MARK_LOCK):
        remove_files(DRAINED)
    if stopped:
        # All at once, so that no worker waits for another.
        systemd("start", "--no-block", *stopped)
    failed = []
    for unit in stopped:
        try:
            systemd.start(unit)
        except UnitError:
            failed.append(unit)
    if failed:
        raise UnitError(
            f"The host is no longer drained, but these services failed to start: {', '.join(failed)}.\n"
            f"If a release was deployed while the host was drained, run `celery-stack rollback`.\n{systemd.journals(failed)}"
        )
    with locked():
        record_starts(systemd)
    return result


def work(module: AnsibleModule) -> dict[str, Any]:
    """Do what the module is asked for and return its result.

    Raises:
        UnitError: if a unit does not stop or start.
        OSError: if the mark cannot be written.
    """
    systemd = Systemd(module)
    units = [unit for kind in SERVICE_KINDS for unit in systemd.brought(f"celery-*-{kind}.service")]
    if module.params["state"] == "drained":
        return drain(systemd, units + copies_of(systemd, *units), module.params["note"], module.check_mode)
    if not drained_note().startswith(module.params["only_note"] or ""):
        return {"changed": False, "units": [], "note": drained_note()}
    return undrain(systemd, units, module.check_mode)


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "state": {"type": "str", "choices": ["active", "drained"], "required": True},
            "note": {"type": "str", "default": ""},
            "only_note": {"type": "str"},
        },
        supports_check_mode=True,
    )
    result_of(module, lambda: work(module))


if __name__ == "__main__":
    main()
