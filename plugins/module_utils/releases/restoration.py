"""Return a host to its previous revision after a failed switch, and judge that revision too."""

from __future__ import annotations

import os
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import replace
from typing import Any

from ..host.systemd_units import UnitError
from .broken_tasks import BrokenTasks
from .release_history import BROKE_TASKS, FAILED_ELSEWHERE, FAILED_START, History, release_id
from .revision_switch import RevisionSwitch
from .revisions import RELEASE
from .service_errors import InconclusiveTest, ReleaseKept, ReleaseRejected, ServicesFailed, WorkersSilent
from .switch_decision import Action, Decision, Fault, Switch, decide
from .switch_test import SwitchTest


class Restoration(RevisionSwitch):
    """The automatic rollback of one host, and the state `reverted` of the module `celery_revision`."""

    def revert(self, rejected: str, fallback: str, blamed: bool = True, unjudged: Mapping[str, Any] | None = None) -> bool:
        """Return to the revision `fallback`, if this host runs the `rejected` release. Return whether it did.

        Args:
            rejected: the name of the release.
            fallback: empty for a host that had no revision, which then removes its services.
            blamed: whether the history records a failure against the release.
            unjudged: the comparison of a host that could not roll back. This host then judges the restored release.

        Raises:
            ReleaseRejected, ReleaseKept: with the result of that judgement.
            UnitError: if the previous revision is gone, or its services do not start.
        """
        history = self._history()
        release = history.current
        if release_id(release) != release_id(rejected):
            return False
        if fallback and self._release_in(history, fallback) in ("", release):
            raise UnitError("It has no previous release to return to. Drain it, or deploy a fix.")
        if self._module.check_mode:
            return True
        history = self._undone(history, fallback)
        if unjudged:
            error = BrokenTasks(unjudged["broken"], unjudged["evidence"], self.application, self._module.params["program"])
            self._roll_back_tasks(Switch(Fault.TASKS), error, release, fallback, history)
        if blamed:
            history.set_outcome(release, FAILED_ELSEWHERE)
        self.services.record.fallback = ""
        try:
            if fallback:
                self.switch(fallback)
                self._wait_until_serving()
            else:
                self._withdraw()
        finally:
            history.save()
        if problem := self._clean_up():
            self._module.warn(problem.strip())
        return True

    def _roll_back_services(self, switch: Switch, error: UnitError, release: str, fallback: str, history: History) -> Decision:
        """Return to the previous revision because services have failed, and decide again with its result.

        Raises:
            UnitError: unless the second decision is to keep the new revision after all. The host then switches to it again.
        """
        failed, message = self.running(), f"The new revision failed to start. Rolled back to the previous revision.\n{error}"
        decision, self.services.record.fallback = decide(switch), ""
        try:
            self.switch(fallback, undo=True)
            self._wait_until_serving()
            if isinstance(error, WorkersSilent) and error.units:
                self._test().run()
        except InconclusiveTest as second:
            message += f"\nWith the previous revision: {second}"
        except ServicesFailed as second:
            fails_too = bool(second.broker_error) or not second.units <= self.services.record.faults.keys()
            decision = decide(replace(switch, fallback_fails=fails_too))
            if decision.action is Action.KEEP:
                self.switch(failed, undo=True)
                return decision
            if fails_too:
                message = (
                    "The new revision failed to start. Rolled back to the previous revision, which also failed to start. The cause is "
                    f"probably outside the release.\n{error}"
                )
            message += f"\nWith the previous revision: {second}"
        finally:
            if decision.blames_release:
                history.set_outcome(release, FAILED_START)
            history.save()
        message += self._clean_up()
        raise (ReleaseRejected(message, release) if decision.blames_release else UnitError(message)) from error

    def _roll_back_tasks(self, switch: Switch, error: BrokenTasks, release: str, fallback: str, history: History) -> None:
        """Return to the previous revision because tasks are broken, and decide again with its first runs.

        Raises:
            ReleaseRejected: if the host stays on the previous revision.
            ReleaseKept: if it has returned to the new revision.
        """
        failed, restored, note = self.running(), None, ""
        self.services.record.fallback = ""
        # Without deploy commands, the previous release cannot have lost anything that it needs.
        evidence = error.evidence and error.evidence | ({} if self._history().commands else {"worked": {}})
        try:
            self.switch(fallback, undo=True)
            history.save()
            self._wait_until_serving()
            restored = self._test().judge_restored(evidence)
        except ServicesFailed as second:
            note = f"With the previous revision: {second}"
            switch = replace(switch, fallback_is_worse=not second.broker_error and not second.units <= self.services.record.faults.keys())
        if restored:
            switch = replace(switch, fallback_fails=restored.fail_too, fallback_is_worse=bool(restored.broken))
        decision = decide(switch)
        if decision.action is Action.FAIL:
            raise ReleaseKept(error.report_return(restored, note) + self._return_to(failed, history, fallback)) from error
        history.set_outcome(release, BROKE_TASKS if decision.blames_release else "")
        history.save()
        raise ReleaseRejected(error.report_rollback(restored, note) + self._clean_up(), release, decision.blames_release) from error

    def _return_to(self, revision: str, history: History, fallback: str) -> str:
        """Undo an automatic rollback. Return a line about any failure. A repeated deploy fails again, but does not roll back."""
        history.begin(self._release_in(history, revision), True, None)
        history.save()
        try:
            self.switch(revision, undo=True)
            self._wait_until_serving()
        except ServicesFailed as error:
            return f"\nAfter the return to the new release: {error}"
        self._record_start(history, fallback)
        return ""

    def _clean_up(self) -> str:
        """Complete a rollback. Return a line about any tasks that may be delayed."""
        # The failed revision would keep its release from being pruned.
        self._remove_revisions()
        problem = self.services.requeue_held()
        return problem and f"\n{problem}"

    def _test(self) -> SwitchTest:
        return SwitchTest(self._module, self.services, self.units(self.running()))

    def _release_in(self, history: History, revision: str) -> str:
        return history.name_at(os.path.join(self.folder(revision), RELEASE)) if revision else ""

    def _undone(self, history: History, fallback: str) -> History:
        """Return a copy of the history for a host that returns to `fallback` after its switch was recorded."""
        undone = deepcopy(history)
        undone.untested = ""
        if history.current != self._release_in(history, fallback):
            undone.stack = [name for name in history.stack if name != history.current]
        return undone
