"""Predict whether the unit's free-space check would let the node start."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from ..host import systemctl
from .host import run_as_rabbitmq

if TYPE_CHECKING:
    from ansible.module_utils.basic import AnsibleModule

#: The command and its directory. `systemctl show` does not quote arguments, and the directory may contain spaces.
_CHECK = re.compile(r"argv\[\]=(.+?/check_free_space\.py) (.+?) ; ignore_errors=")


def space_shortage(module: AnsibleModule, service: str) -> str:
    """Return why the service has too little disk space to start; '' if it has enough, or if its unit has no such check."""
    for command, directory in _CHECK.findall(systemctl.require(module, "show", "--property=ExecStartPre", service)):
        done = run_as_rabbitmq([*command.split(), directory], {})
        if done.returncode:
            return done.stderr.strip() or f"The check of {directory} exited with status {done.returncode}."
    return ""
