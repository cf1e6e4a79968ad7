#!/usr/bin/python
"""Ansible module `systemd_units`: bring several systemd units into their state, in one run."""

from __future__ import annotations

DOCUMENTATION = r"""
module: systemd_units
short_description: Manage several systemd units in one task
description:
  - Enables and starts units, restarts them if their files or settings have changed since they started, reloads them if only their
    I(reload_files) have changed, and removes unwanted units.
  - A drop-in records each unit's fingerprint in /run when the unit starts. The module compares fingerprints instead of tracking its own
    changes, so the next run completes an interrupted one.
  - Restarts a service that is frozen or hung. A service that was unhealthy before the task keeps its new files even if it fails again.
options:
  transaction:
    description: >-
      Transactions in which C(config_files) wrote the units' files. They are committed when all units run. If a unit fails, the
      previous files are restored and the units are restarted with them.
    type: list
    elements: str
    default: []
  units:
    description: The units, which are processed in order. Units that need a repair come last.
    type: list
    elements: dict
    required: true
    suboptions:
      name:
        description: >-
          The name with its type, such as C(prometheus.service). With O(units[].state=absent), it may contain globs (C(*)), which match
          units that this module started. Units that the same task lists are kept.
        type: str
        required: true
      files:
        description: >-
          Files, links and directories that the service reads at startup, such as settings, secrets and its executable. The unit's own files
          are always included. The absence of a file is part of the fingerprint.
        type: list
        elements: path
        default: []
      remove:
        description: Files, links and directories to remove together with an C(absent) unit.
        type: list
        elements: path
        default: []
      reload_files:
        description: Files that the service rereads when it is reloaded.
        type: list
        elements: path
        default: []
      state:
        description: >-
          C(started) starts and enables the unit. C(running) does the same, but does not restart it when files change. C(kept) leaves a
          stopped unit stopped, restarts a running unit when files change, and starts a failed unit; the unit must then stay up for a few
          seconds. C(stopped) and C(absent) apply only to units that a role wrote, configured or has just installed. C(absent) removes the
          unit file and drop-ins that roles wrote, and restarts a unit that was taken over with its original configuration.
        type: str
        choices: [started, running, kept, stopped, absent]
        default: started
      ready:
        description: A readiness check to wait for, with O(units[].state=started). Skipped in check mode.
        type: dict
        suboptions:
          host:
            description: Address to connect to.
            type: str
            default: 127.0.0.1
          port:
            description: TCP port to connect to. This or O(units[].ready.socket).
            type: int
          socket:
            description: UNIX socket to connect to.
            type: path
          path:
            description: A URL path that must return HTTP 200. If unset, a successful connection is enough.
            type: str
          http:
            description: Whether the service is a web server, and is restarted if it hangs on a request. Implied by O(units[].ready.path).
            type: bool
            default: false
          timeout:
            description: Seconds to wait.
            type: int
            default: 60
extends_documentation_fragment: celery_platform.stack.pending_files
author: Celery Platform
"""

EXAMPLES = r"""
- name: Start Flower
  celery_platform.stack.systemd_units:
    units:
      - name: flower.service
        files: [/etc/flower/flowerconfig.py]
        ready: {socket: /run/flower/flower.sock}
"""

RETURN = r"""
done:
  description: The action for each unit, which is started, restarted, reloaded, enabled, stopped or removed.
  returned: always
  type: dict
because:
  description: The reasons for each unit in C(done), such as the paths of changed files.
  returned: success
  type: dict
guessed:
  description: The units in C(done) whose action depends on a file that the dry run could not compute.
  returned: in check mode
  type: list
  elements: str
"""

import copy
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import pending_files, restart_reasons
from ..module_utils.host.service_health import FROZEN, earlier_fault, http_fault, repair_warning, resume, unit_fault
from ..module_utils.host.systemd_units import Systemd, UnitError, digest_of, result_of
from ..module_utils.host.transactions import Transaction


def expanded(units: list[dict[str, Any]], systemd: Systemd) -> list[dict[str, Any]]:
    """Return the units with what is there in place of globs that are to be absent."""
    named = {unit["name"] for unit in units}
    found = []
    for unit in units:
        others = systemd.brought(unit["name"]) if unit["state"] == "absent" and "*" in unit["name"] else [unit["name"]]
        found += [unit | {"name": name} for name in others if name == unit["name"] or name not in named]
    return found


def fingerprints(systemd: Systemd, unit: dict[str, Any]) -> tuple[str, str]:
    """Return the digests of the files that a service reads when it starts, and when it is reloaded."""
    return digest_of(unit["files"], systemd.files), digest_of(unit["reload_files"], systemd.files)


def is_guess(systemd: Systemd, unit: dict[str, Any]) -> bool:
    """Return whether a file changes in an unknown way, which could be back to the version that the service has loaded."""
    if not any(map(systemd.files.is_guessed, unit["files"])):
        return False
    present = copy.copy(systemd)
    present.files = pending_files.DISK
    return systemd.mark_of_running(unit["name"]) != present.mark(unit["name"], *fingerprints(present, unit))


def fault_of(systemd: Systemd, unit: dict[str, Any], rewritten: list[str]) -> str:
    """Return the fault of a service that an earlier run has started, or ''. `rewritten` are the files that this run has changed."""
    name, ready = unit["name"], unit["ready"]
    if unit["state"] != "started" or not systemd.brought(name):
        return ""
    state = systemd.show(name)
    if fault := unit_fault(state):
        return fault
    if state["ActiveState"] != "active":
        return ""
    if ready and (ready["http"] or ready["path"]) and (fault := http_fault(ready)):
        return fault
    # A file was rewritten although the deployed content is the same, so the service may have loaded an edited version.
    own = [*unit["files"], *unit["reload_files"], state["FragmentPath"], *state["DropInPaths"].split()]
    restored = [path for path in rewritten if any(one and f"{path}/".startswith(f"{one}/") for one in own)]
    if systemd.predates(name, restored):
        unchanged = systemd.mark_of_running(name) == systemd.mark(name, *fingerprints(systemd, unit))
        return f"{restored[0]} was edited on the host" if unchanged else ""
    return ""


def repair(systemd: Systemd, unit: dict[str, Any], fault: str) -> None:
    """Restart a faulty service with its current files. Raises UnitError if it still fails."""
    if fault == FROZEN:
        resume(systemd, unit["name"])
    systemd.invalidate(unit["name"])
    bring_all(systemd, [unit], check=False)


def bring_all(systemd: Systemd, units: list[dict[str, Any]], check: bool) -> dict[str, Any]:
    """Bring all units into their state and return the module's result.

    Raises:
        UnitError: if one does not come into its state; the units after it are left as they are.
    """
    if not check:
        systemd.reload_if_changed()
    done = {}
    for unit in expanded(units, systemd):
        name = unit["name"]
        if unit["state"] in ("started", "kept"):
            kept = unit["state"] == "kept"
            done[name] = systemd.bring(name, *fingerprints(systemd, unit), check, kept)
            if unit["ready"] and not check:
                systemd.wait_until_ready(name, unit["ready"])
            if kept and done[name] and not check:
                systemd.see_it_stay_up(name)
        elif unit["state"] == "running":
            done[name] = systemd.start(name, check)
        elif unit["state"] == "stopped" and systemd.stop_own(name, check):
            done[name] = "stopped"
        elif unit["state"] == "absent" and systemd.remove(name, check, unit["remove"]):
            done[name] = "removed"
    done = {name: what for name, what in done.items() if what}
    return {"changed": bool(done), "done": done}


def bring_or_roll_back(systemd: Systemd, units: list[dict[str, Any]], transactions: list[Transaction]) -> dict[str, Any]:
    """Bring all units into their state and commit the transactions; return the module's result.

    Raises:
        UnitError: if a unit fails. The previous files have then been restored, and the units restarted with them.
    """
    changed = any(transaction.pending() for transaction in transactions)
    started = [unit for unit in units if changed and unit["state"] in ("started", "kept")]
    before = {unit["name"]: systemd.show(unit["name"]) for unit in started}
    try:
        result = bring_all(systemd, units, check=False)
    except UnitError as error:
        if not changed:
            raise
        restored = [path for transaction in transactions for path in transaction.rollback()]
        message = f"{error}\nThe previous configuration was restored: {', '.join(restored)}"
        systemd("daemon-reload")
        for unit in started:
            name = unit["name"]
            try:
                if systemd.manages(name) or unit["state"] == "kept":
                    # Without `ready`, which describes the rejected configuration.
                    bring_all(systemd, [unit | {"ready": None}], check=False)
                else:
                    systemd.revert(name, before[name])
            except UnitError as second:
                message += f"\n{name} also failed to start with the previous configuration: {second}"
        raise UnitError(message) from error
    for transaction in transactions:
        transaction.commit()
    return result


def converge(module: AnsibleModule, systemd: Systemd) -> dict[str, Any]:
    """Apply the changes to the healthy units, repair the others, and return the module's result.

    Raises:
        UnitError: if a unit fails. Only the failure of a healthy unit restores the previous files.
    """
    units = expanded(module.params["units"], systemd)
    transactions = [Transaction(name) for name in module.params["transaction"]]
    rewritten = [path for transaction in transactions for path in transaction.pending()]
    rewritten += systemd.files.rewritten(module.params["transaction"])
    faults = {unit["name"]: fault for unit in units if (fault := fault_of(systemd, unit, rewritten))}
    for name, fault in faults.items():
        module.warn(repair_warning(name, fault, module.check_mode))
    healthy = [unit for unit in units if unit["name"] not in faults]
    reasons = restart_reasons.UnitReasons(systemd, units, faults)
    done = (bring_all(systemd, healthy, check=True) if module.check_mode else bring_or_roll_back(systemd, healthy, transactions))["done"]
    errors = []
    for unit in units:
        if fault := faults.get(name := unit["name"], ""):
            done[name] = "restarted" if systemd.show(name)["ActiveState"] == "active" else "started"
            try:
                if not module.check_mode:
                    repair(systemd, unit, fault)
            except UnitError as error:
                errors.append(f"{earlier_fault(name, fault)}\n{error}")
    if errors:
        raise UnitError("\n".join(errors))
    result = {"changed": bool(done), "done": done, "because": reasons.of(done)}
    if module.check_mode:
        result["guessed"] = [unit["name"] for unit in healthy if done.get(unit["name"]) == "restarted" and is_guess(systemd, unit)]
    return result


def main() -> None:
    """Run the module."""
    ready = {
        "host": {"type": "str", "default": "127.0.0.1"},
        "port": {"type": "int"},
        "socket": {"type": "path"},
        "path": {"type": "str"},
        "http": {"type": "bool", "default": False},
        "timeout": {"type": "int", "default": 60},
    }
    options = {
        "name": {"type": "str", "required": True},
        "files": {"type": "list", "elements": "path", "default": []},
        "remove": {"type": "list", "elements": "path", "default": []},
        "reload_files": {"type": "list", "elements": "path", "default": []},
        "state": {"type": "str", "choices": ["started", "running", "kept", "stopped", "absent"], "default": "started"},
        "ready": {"type": "dict", "options": ready, "mutually_exclusive": [("port", "socket")], "required_one_of": [("port", "socket")]},
    }
    module = AnsibleModule(
        argument_spec={
            "units": {"type": "list", "elements": "dict", "required": True, "options": options},
            "transaction": {"type": "list", "elements": "str", "default": []},
            **pending_files.OPTION,
        },
        supports_check_mode=True,
    )
    systemd = Systemd(module)
    result_of(module, lambda: converge(module, systemd), systemd.removed)


if __name__ == "__main__":
    main()
