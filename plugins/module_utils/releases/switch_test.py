"""Test a host's workers after a switch."""

from __future__ import annotations

import json
import socket
from collections.abc import Collection, Mapping
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from .application_script import answer_in
from .broken_tasks import BrokenTasks, RestoredTasks
from .revision_check import CHECK_TIME
from .round_trip import COMPARISON, TIMED_OUT, run_round_trip, without
from .service_errors import InconclusiveTest, WorkersSilent
from .service_switch import Services


class SwitchTest:
    """The option `try_command`, for those of the `units` that are workers and have started."""

    def __init__(self, module: AnsibleModule, services: Services, units: Collection[str]) -> None:
        self._module, self._services = module, services
        found = services.read()
        self._nodes = {found[unit].option("hostname"): unit for unit in units if found[unit].is_worker}
        idle = {*services.deferred(found), *(unit for unit in found if found[unit]["ActiveState"] == "inactive")}
        skipped = [f"--worker={node}" for node, unit in self._nodes.items() if unit in idle]
        has_no_worker = skipped and len(skipped) == len(self._nodes)
        self._command = [] if has_no_worker else [word for word in module.params["try_command"] if word not in skipped]

    def run(self, compare: bool = False) -> None:
        """Run the test task, and with `compare` judge the release by the runs of the application's tasks.

        Raises:
            WorkersSilent: if the broker was reachable, and workers did not run the task.
            BrokenTasks: if the release breaks tasks.
            InconclusiveTest: if the test ended without a result.
        """
        if not self._command:
            return
        params = self._module.params
        result = run_round_trip(self._module, self._command if compare else without(COMPARISON, self._command))
        for warning in result.warnings:
            self._module.warn(f"{params['application']} on {socket.gethostname()}: {warning}")
        if result.broken:
            raise BrokenTasks(result.broken, result.evidence, params["application"], params["program"])
        if result.status == 1:
            units = [self._nodes[node] for node in result.silent if node in self._nodes]
            message = f"The services started, but did not run a test task.\n{result.output}"
            details = f"\n{units[0]}: {self._services.explain(units[0])}" if units else ""
            raise WorkersSilent(message + details, units, self._services.query().broker_error if self._nodes else "")
        if result.status == TIMED_OUT:
            raise InconclusiveTest(f"The test did not finish within {CHECK_TIME} s.\n{result.output}".strip())
        if result.status:
            raise InconclusiveTest(f"The test ended with exit status {result.status}.\n{result.output}".strip())

    def judge_restored(self, evidence: Mapping[str, Any]) -> RestoredTasks | None:
        """Return how the tasks behave after an automatic rollback, or None if that cannot be determined.

        The comparison runs in the rejected revision, because the restored release may have an older runtime package.
        """
        if not self._command or not evidence:
            return None
        command = ["timeout", str(CHECK_TIME), *without(COMPARISON, self._command), f"--restored={json.dumps(evidence)}"]
        code, out, _ = self._module.run_command(command, environ_update={"CELERY_REVISION": "next"}, expand_user_and_vars=False)
        answer = answer_in(out).get("celery-platform")
        return RestoredTasks(**answer) if answer and not code else None
