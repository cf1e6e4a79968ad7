"""The class `Systemd` of the modules on a directory of units, for tests on a machine without systemd."""

from __future__ import annotations

from types import SimpleNamespace

from ansible_collections.celery_platform.stack.plugins.module_utils.host.systemd_units import Systemd


def systemd_in(units, active=True):
    """Return a `Systemd` whose units all run and are enabled, or none, and the list that receives its systemctl commands."""
    calls = []
    state = {"ActiveState": "active" if active else "inactive", "UnitFileState": "enabled" if active else "disabled"}

    def run_command(command):
        if command[1] != "show":
            calls.append(command[1:])
        return 0, "".join(f"{name}={value}\n" for name, value in state.items()), ""

    return Systemd(SimpleNamespace(run_command=run_command), str(units), str(units)), calls
