#!/usr/bin/python
"""Ansible module `plain_celery_units`: list the units of a plain Celery deployment, or stop them with a warm shutdown."""

from __future__ import annotations

DOCUMENTATION = r"""
module: plain_celery_units
short_description: List or warmly stop the systemd units and supervisord programs of a plain Celery deployment (internal)
description:
  - Finds workers and schedulers among the running processes. It refuses to stop a service that also runs something else.
  - A plain C(systemctl stop) sends SIGTERM to a worker's pool processes too, and SIGKILL after 90 seconds. Both abort running tasks.
    This module signals only the main Celery processes of a unit, and waits for them. It kills nothing.
  - A unit without a Python process of its own, such as one that controls a container, is stopped as its unit file specifies.
  - Unit files are never changed or deleted. A temporary drop-in in C(/run) is removed when the unit has stopped.
  - A supervisord program is disabled with C(autostart=false) in its section. Other programs keep running.
options:
  names:
    description: Units, with or without the suffix C(.service), and supervisord programs or groups in the form C(supervisor:NAME).
    type: list
    elements: str
    default: []
  state:
    description: C(listed) changes nothing. C(stopped) disables and stops the units.
    type: str
    choices: [listed, stopped]
    default: listed
  timeout: {description: Seconds to wait for running tasks. The shutdown continues after a timeout., type: int, default: 3600}
  host: {description: The host's name in the inventory., type: str, default: ""}
author: Celery Platform
"""

RETURN = r"""
units:
  description: The named services, and all other services and unmanaged processes that run Celery, as they were before any change.
  returned: success
  type: list
  elements: dict
  contains:
    name: {description: "The unit's full name, C(supervisor:PROGRAM) or C(pid:NUMBER).", type: str}
    host: {description: The value of I(host)., type: str}
    named: {description: Whether the unit is in I(names)., type: bool}
    state: {description: "C(running), C(stopped), C(missing), or C(group) for a name that stands for programs.", type: str}
    enabled: {description: Whether the unit starts at boot., type: bool}
    processes: {description: "The kind, application, directory and TCP connections of each main process.", type: list, elements: dict}
    variables: {description: The names of the environment variables., type: list, elements: str}
    obstacle: {description: "Why the service cannot be stopped safely, if there is a reason.", type: str}
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.migration import plain_services
from ..module_utils.migration.plain_processes import ServiceError, Table


def retire(module: AnsibleModule, table: Table, entries: list[plain_services.Entry]) -> bool:
    """Disable and stop the named services, and return whether anything changed. Raises ServiceError or OSError if that fails."""
    named = [entry for entry in entries if (entry["named"] or entry.get("in_named_group")) and entry["state"] != "missing"]
    if blocked := [f"{entry['name']} {entry['obstacle']}" for entry in named if entry["obstacle"]]:
        raise ServiceError("; ".join(blocked))
    if not module.check_mode:
        addresses = [entry["address"] for entry in named]
        for warning in plain_services.disable(table, addresses):
            module.warn(warning)
        shutdowns = [shutdown for address in addresses for shutdown in plain_services.plan_shutdowns(table, address)]
        plain_services.wait(table, list(plain_services.begin(shutdowns)), module.params["timeout"])
        # A run that timed out leaves its drop-ins behind.
        for address in addresses:
            plain_services.find(table, address).finish_stop()
    return any(entry["enabled"] or entry["state"] == "running" for entry in named)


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
    table = Table.read()
    try:
        entries = [entry | {"host": module.params["host"]} for entry in plain_services.discover(table, module.params["names"])]
        module.exit_json(changed=module.params["state"] == "stopped" and retire(module, table, entries), units=entries)
    except (ServiceError, OSError) as error:
        module.fail_json(msg=f"{error}.")


if __name__ == "__main__":
    main()
