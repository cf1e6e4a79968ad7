#!/usr/bin/python
"""Ansible module `_plain_cutover`: stop the services of plain Celery in a transaction."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _plain_cutover
short_description: Stop the services of plain Celery, then disable or restart them (internal)
description:
  - Internal to the migration playbook. It is skipped in check mode.
  - If the run's deploy lock is released or expires before the commit, a watchdog process on the host rolls back.
  - A plain C(systemctl stop) sends SIGTERM to a worker's pool processes too, and SIGKILL after 90 seconds. Both abort running tasks.
    This module signals only the main Celery processes of a unit, and waits for them.
  - A unit without a Python process of its own, such as one that controls a container, is stopped as its unit file specifies.
  - The old unit files are never changed or deleted. A supervisord program is disabled with C(autostart=false) in its section.
options:
  step:
    description:
      - C(begin) saves the revoked task IDs and starts the watchdog. C(stop) gives the old services a warm shutdown.
      - C(schedule) combines the last run times of the stopped beats with those that RedBeat has left in Redis.
      - C(commit) disables the services.
      - C(rollback) restarts them and removes the new units, and C(verify) then waits for their replies.
    type: str
    choices: [begin, stop, schedule, commit, rollback, verify]
    required: true
  application: {description: The name of the new application., type: str, required: true}
  host: {description: The host's name in the inventory., type: str, required: true}
  services:
    description: The selected services of all hosts, as M(celery_platform.stack.plain_celery_units) returns them.
    type: list
    elements: dict
    default: []
  broker:
    description: For C(begin) on one host, and for C(schedule), the old broker.
    type: dict
    suboptions: &source
      url: {description: "The URL of one Redis or RabbitMQ server, without its password.", type: str, required: true}
      password: {description: The password for the URL., type: str, default: ""}
      key_prefix: {description: The text that precedes Celery's key names in Redis., type: str, default: ""}
  results:
    description: For C(schedule), the old Redis result backend. Its URL may be empty.
    type: dict
    suboptions: *source
  last_runs:
    description: For C(schedule), the result of C(stop) on each host that has stopped a beat.
    type: list
    elements: dict
    default: []
  timeout: {description: "Seconds that C(stop) waits for running tasks, or C(verify) for replies.", type: int, default: 90}
author: Celery Platform
"""

RETURN = r"""
report:
  description: The state of the old and the new services, as sentences.
  returned: for rollback and verify
  type: list
  elements: str
last_runs:
  description: The Unix time of each periodic task's last run, by entry. C(stop) omits it if it has stopped no beat.
  returned: for stop and schedule
  type: dict
stopping:
  description: Whether an old service is still finishing its tasks.
  returned: for rollback
  type: bool
"""

from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import audit_log
from ..module_utils.host.systemd_units import Systemd
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.migration.plain_celery import SOURCE
from ..module_utils.migration.plain_control import FAILURES
from ..module_utils.migration.plain_cutover import Cutover
from ..module_utils.migration.plain_processes import BEAT, MONITOR, ServiceError
from ..module_utils.migration.plain_redbeat import combined_last_runs


def run_step(module: AnsibleModule) -> dict[str, Any]:
    """Run the requested step, and return the module's result."""
    options = module.params
    cutover = Cutover(Systemd(module), options["application"], options["host"])
    own = [entry for entry in options["services"] if entry["host"] == options["host"]]
    if options["step"] == "begin":
        kinds = [{process["kind"] for process in entry["processes"]} for entry in options["services"] if entry["state"] == "running"]
        has_workers = any(not found or found - {BEAT, MONITOR} for found in kinds)
        cutover.begin([entry["address"] for entry in own], options["broker"], has_workers, audit_log.DIRECTORY)
        return {}
    if options["step"] == "stop":
        changed, last_runs = cutover.stop(options["timeout"]), cutover.last_runs()
        return {"changed": changed} if last_runs is None else {"changed": changed, "last_runs": last_runs}
    if options["step"] == "schedule":
        last_runs, warnings = combined_last_runs(options["last_runs"], [options["broker"], options["results"]])
        for warning in warnings:
            module.warn(warning)
        return {"last_runs": last_runs}
    if options["step"] == "commit":
        for warning in cutover.commit():
            module.warn(warning)
        return {"changed": any(entry["enabled"] for entry in own)}
    if options["step"] == "rollback":
        report = cutover.roll_back()
        return {"changed": bool(report), "report": report, "stopping": cutover.is_stopping()}
    return {"report": [cutover.verify(options["timeout"])[1]]}


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        {
            "step": {"type": "str", "choices": ["begin", "stop", "schedule", "commit", "rollback", "verify"], "required": True},
            "application": {"type": "str", "required": True},
            "host": {"type": "str", "required": True},
            "services": {"type": "list", "elements": "dict", "default": []},
            "broker": SOURCE | {"required": False},
            "results": SOURCE | {"required": False},
            "last_runs": {"type": "list", "elements": "dict", "default": []},
            "timeout": {"type": "int", "default": 90},
        }
    )
    try:
        module.exit_json(**run_step(module))
    except (ServiceError, *FAILURES) as error:
        module.fail_json(msg=f"{error}.")


if __name__ == "__main__":
    main()
