#!/usr/bin/python
"""Ansible module `celery_drain`: let a host's workers finish their tasks and take no more, until it is told otherwise."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_drain
short_description: Drain a host of Celery tasks, or return it to service
description:
  - Stops the workers and beat of all applications on the host at once. Workers finish their running tasks, and return prefetched tasks to
    the broker. The services stay stopped across reboots and deployments until I(state) is C(active).
options:
  state:
    description: Whether the host consumes tasks.
    type: str
    choices: [active, drained]
    required: true
  note: {description: "For C(drained), a note that records who drained the host and when.", type: str, default: ""}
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
from ansible.module_utils.systemd_units import DRAINED, Systemd, UnitError, drained_note, remove_files, replace_file, result_of


def work(module: AnsibleModule) -> dict[str, Any]:
    """Do what the module is asked for and return its result.

    Raises:
        UnitError: if a unit does not stop or start.
        OSError: if the mark cannot be written.
    """
    systemd = Systemd(module)
    drain, check = module.params["state"] == "drained", module.check_mode
    marked = os.path.exists(DRAINED)
    note = drained_note() if marked else module.params["note"]
    units = [unit for kind in ("worker@*", "beat") for unit in systemd.brought(f"celery-*-{kind}.service")]
    running = [unit for unit in units if systemd.show(unit)["ActiveState"] not in ("inactive", "failed")]
    if drain:
        if not marked and not check:
            replace_file(DRAINED, f"# {note}\ncelery_host_drained 1\n")
        if running and not check:
            code, out = systemd("stop", *running)
            if code:
                raise UnitError(f"systemctl stop: {out.strip()}")
        return {"changed": not marked or bool(running), "units": running, "note": note}
    if not check:
        remove_files(DRAINED)
    started = [unit for unit in units if unit not in running]
    for unit in started:
        systemd.start(unit, check=check)
    return {"changed": marked or bool(started), "units": started, "note": note}


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {"state": {"type": "str", "choices": ["active", "drained"], "required": True}, "note": {"type": "str", "default": ""}},
        supports_check_mode=True,
    )
    result_of(module, lambda: work(module))


if __name__ == "__main__":
    main()
