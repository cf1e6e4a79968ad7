#!/usr/bin/python
"""Ansible module `plain_celery_units`: list the units of a plain Celery deployment, or stop them with a warm shutdown."""

from __future__ import annotations

DOCUMENTATION = r"""
module: plain_celery_units
short_description: List or warmly stop the systemd units of a plain Celery deployment
description:
  - A plain C(systemctl stop) sends SIGTERM to a worker's pool processes too, and SIGKILL after 90 seconds. Both abort running tasks.
    This module signals only the main Celery processes of a unit, and waits for them. It kills nothing.
  - A unit without a Python process of its own, such as one that controls a container, is stopped as its unit file specifies.
  - Unit files are never changed or deleted. A temporary drop-in in C(/run) is removed when the unit has stopped.
options:
  names: {description: "The units. The suffix C(.service) is optional.", type: list, elements: str, default: []}
  state:
    description: C(listed) changes nothing. C(stopped) disables and stops the units.
    type: str
    choices: [listed, stopped]
    default: listed
  timeout: {description: Seconds to wait for running tasks. The shutdown continues after a timeout., type: int, default: 3600}
  host: {description: The host's name in the inventory., type: str, default: ""}
author: Celery Platform
"""

EXAMPLES = r"""
- name: Stop the old worker and the old beat
  celery_platform.stack.plain_celery_units:
    names: [celery, celerybeat]
    state: stopped
"""

RETURN = r"""
units:
  description: The named units and all other running units whose command mentions Celery, as they were before any change.
  returned: success
  type: list
  elements: dict
  contains:
    name: {description: The unit's full name., type: str}
    host: {description: The value of I(host)., type: str}
    named: {description: Whether the unit is in I(names)., type: bool}
    state: {description: "C(running), C(stopped) or C(missing).", type: str}
    enabled: {description: Whether the unit starts at boot., type: bool}
"""

import os
import re
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

Unit = dict[str, str]

PROPERTIES = "Id,LoadState,ActiveState,UnitFileState,FragmentPath,DropInPaths,ControlGroup,MainPID,ExecStart"
NAME = re.compile(r"\w[\w:.@\\-]*")
#: Every unit that the roles write or configure has one of these drop-ins.
OWN_DROP_IN = re.compile(r"/(celery-)?platform\.conf\b")
BROKER = re.compile(r"(redis|valkey|rabbitmq)-(server|sentinel)\b")
DROP_IN = "/run/systemd/system/{}.d/zz-celery-platform-migration.conf"
PATIENT = "[Service]\nTimeoutStopSec=infinity\n"
#: systemd then only waits until all of the unit's processes have exited.
PASSIVE = "ExecStop=\nKillMode=control-group\nKillSignal=SIGCONT\nSendSIGHUP=no\n"


def systemctl(module: AnsibleModule, *arguments: str) -> str:
    """Run systemctl and return its output. The module fails if the command does."""
    return str(module.run_command(["systemctl", *arguments], check_rc=True, expand_user_and_vars=False)[1])


def show(module: AnsibleModule, names: list[str]) -> list[Unit]:
    """Return the properties of units, which may be given as globs."""
    blocks = systemctl(module, "show", f"--property={PROPERTIES}", "--", *names).strip().split("\n\n") if names else []
    return [dict(line.partition("=")[::2] for line in block.splitlines()) for block in blocks if block]


def is_running(unit: Unit) -> bool:
    """Return whether a unit may have processes."""
    return unit["ActiveState"] not in ("inactive", "failed")


def is_enabled(unit: Unit) -> bool:
    """Return whether a unit starts at boot. A SysV init script has a generated unit, and links in the runlevel directories."""
    if unit["UnitFileState"] == "generated":
        return any(Path("/etc").glob(f"rc[2-5].d/S??{unit['Id'].removesuffix('.service')}"))
    return unit["UnitFileState"] == "enabled"


def is_protected(unit: Unit) -> bool:
    """Return whether a unit is a broker, or belongs to Celery Platform."""
    return bool(OWN_DROP_IN.search(unit["DropInPaths"]) or BROKER.match(unit["Id"]))


def members(unit: Unit) -> list[int]:
    """Return the processes in a unit's control group. Its directory in /sys depends on the cgroup version, so /proc is searched."""
    group, found = re.compile(rf"(?m):{re.escape(unit['ControlGroup'])}(/|$)"), []
    for path in Path("/proc").glob("[0-9]*") if unit["ControlGroup"] else ():
        with suppress(OSError):
            found += [int(path.name)] if group.search((path / "cgroup").read_text(errors="replace")) else []
    return found


def main_processes(unit: Unit) -> list[int]:
    """Return the unit's Python processes that no other Python process of the unit has started. A wrapper script is skipped."""
    parents, python = {}, set()
    for pid in members(unit):
        with suppress(OSError):
            parents[pid] = int(Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()[1])
            # The link `exe` needs CAP_SYS_PTRACE, and setproctitle rewrites the command line.
            program = Path(f"/proc/{pid}/cmdline").read_bytes().partition(b"\0")[0]
            if re.match(rb"(\S*/)?(python|pypy)[\d.]*( |$)|\[celery", program):
                python.add(pid)

    def has_python_ancestor(pid: int) -> bool:
        return pid in parents and (parents[pid] in python or has_python_ancestor(parents[pid]))

    return sorted(pid for pid in python if not has_python_ancestor(pid))


def disable(module: AnsibleModule, unit: Unit) -> None:
    """Disable a unit. systemctl also removes the link to a unit file outside its search path, so that link is restored."""
    file = os.path.realpath(unit["FragmentPath"])
    systemctl(module, "disable", "--no-reload", "--", unit["Id"])
    if module.run_command(["systemctl", "is-enabled", "--", unit["Id"]])[1].strip() in ("", "not-found"):
        systemctl(module, "link", "--no-reload", "--", file)


def stop(module: AnsibleModule, units: list[Unit]) -> None:
    """Stop units and wait for them. The module fails if they are still running after the timeout."""
    processes = {unit["Id"]: main_processes(unit) for unit in units}
    for name, pids in processes.items():
        path = Path(DROP_IN.format(name))
        path.parent.mkdir(mode=0o755, exist_ok=True)
        path.write_text(PATIENT + (PASSIVE if pids else ""))
        path.chmod(0o644)
    systemctl(module, "daemon-reload")
    systemctl(module, "stop", "--no-block", "--", *processes)
    for pids in processes.values():
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
    end = time.monotonic() + module.params["timeout"]
    while running := [unit["Id"] for unit in show(module, list(processes)) if is_running(unit)]:
        if time.monotonic() > end:
            module.fail_json(
                msg=f"{', '.join(running)} did not stop within {module.params['timeout']} seconds, and will stop when the running tasks "
                "have finished. No task was moved. Run the migration again, or raise migrate_stop_timeout.",
                changed=True,
            )
        time.sleep(0.5)


def retire(module: AnsibleModule, units: list[Unit]) -> bool:
    """Disable and stop units, and return whether anything changed."""
    enabled, running = list(filter(is_enabled, units)), list(filter(is_running, units))
    if module.check_mode:
        return bool(enabled or running)
    # The fallback for containers would abort the running tasks of these units.
    direct = [unit for unit in running if re.search(r"path=\S*/(celery|python[\d.]*) ", unit.get("ExecStart", ""))]
    if hidden := [unit["Id"] for unit in direct if unit["MainPID"] != "0" and not main_processes(unit)]:
        module.fail_json(
            msg=f"Cannot find the processes of {hidden[0]} for a warm shutdown. Stop it yourself, and run the migration again."
        )
    for unit in enabled:
        disable(module, unit)
    if running:
        stop(module, running)
    # An interrupted run leaves its drop-ins behind.
    drop_ins = [path for unit in units if (path := Path(DROP_IN.format(unit["Id"]))).exists()]
    for path in drop_ins:
        path.unlink()
        with suppress(OSError):
            path.parent.rmdir()
    if enabled or drop_ins:
        systemctl(module, "daemon-reload")
    return bool(enabled or drop_ins)


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "names": {"type": "list", "elements": "str", "default": []},
            "state": {"type": "str", "choices": ["listed", "stopped"], "default": "listed"},
            "timeout": {"type": "int", "default": 3600},
            "host": {"type": "str", "default": ""},
        },
        supports_check_mode=True,
    )
    names = [f"{name.strip().removesuffix('.service')}.service" for name in module.params["names"] if name.strip()]
    if invalid := [name for name in names if not NAME.fullmatch(name) or name.endswith("@.service")]:
        module.fail_json(msg=f"migrate_units contains {invalid[0]!r}. List each service by its exact name, without wildcards.")
    named = list({unit["Id"]: unit for unit in show(module, names)}.values())
    if protected := [unit["Id"] for unit in named if is_protected(unit)]:
        module.fail_json(msg=f"migrate_units contains {protected[0]}, which is a broker or belongs to Celery Platform. Remove it there.")
    others = [
        unit
        for unit in show(module, ["*.service"])
        if re.search(r"[/ =]celery ", unit.get("ExecStart", "")) and is_running(unit) and not is_protected(unit)
    ]

    def describe(unit: Unit, is_named: bool) -> dict[str, Any]:
        state = "running" if is_running(unit) else "missing" if unit["LoadState"] == "not-found" else "stopped"
        return {"name": unit["Id"], "host": module.params["host"], "named": is_named, "state": state, "enabled": is_enabled(unit)}

    ids = {unit["Id"] for unit in named}
    units = [describe(unit, True) for unit in named] + [describe(unit, False) for unit in others if unit["Id"] not in ids]
    module.exit_json(changed=module.params["state"] == "stopped" and retire(module, named), units=units)


if __name__ == "__main__":
    main()
