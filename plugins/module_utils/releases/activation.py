"""Switch a host to the next revision, test it, and carry out the decision to keep it, to roll back or to fail."""

from __future__ import annotations

import os
import shutil
import socket
from copy import deepcopy
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host.systemd_units import DRAINED, Systemd, UnitError
from .broken_tasks import BrokenTasks
from .release_history import FAILED_START, History
from .restoration import Restoration
from .revision_copies import copy
from .revisions import RELEASE, contents_of, linked_units
from .service_errors import InconclusiveTest, ReleaseRejected, ServicesFailed
from .switch_decision import Action, Decision, Fault, Switch, decide


def rollback_hint(history: History) -> str:
    """Return a line that suggests a rollback, if one would undo the deploy of an untested release."""
    helps = history.untested == "release" and history.earlier() and not history.rollback
    return "\nTo return to the previous release, run `celery-stack rollback`." if helps else ""


def _fault_of(error: UnitError | None) -> Fault:
    if isinstance(error, ServicesFailed):
        return Fault.BROKER if error.broker_error else Fault.SERVICES
    if isinstance(error, BrokenTasks):
        return Fault.TASKS
    if isinstance(error, InconclusiveTest):
        return Fault.NO_TEST
    return Fault.UNITS if error else Fault.NONE


class Activation(Restoration):
    """The states `active` and `finished` of the module `celery_revision`."""

    def __init__(self, module: AnsibleModule, systemd: Systemd) -> None:
        super().__init__(module, systemd)
        self._problem, self._untested_workers = "", False

    def activate(self) -> dict[str, str]:
        """Make the wanted revision the current one, and test it. Return the action for each unit.

        Raises:
            UnitError: unless the decision is to keep the revision.
        """
        before, history = self.running(), self._history()
        # An interrupted removal leaves part of a revision, perhaps without the drop-in that has its account and sandbox.
        if self.wanted != before and not set(self._paths) <= set(contents_of(self.folder(self.wanted), ["*"])):
            shutil.rmtree(self.folder(self.wanted), ignore_errors=True)
            copy(self._next, self._paths, self.folder(self.wanted))
        if self._module.params.get("deploy_commands") is not None and (self.new_release() or not self._module.params["keep_release"]):
            history.commands = self._module.params["deploy_commands"]
        original, release = deepcopy(history), history.name_at(os.path.join(self._next, RELEASE))
        history.begin(release, self.wanted != before, self._module.params["rollback"])
        history.save()
        if self._module.params["rollback"]:
            # Its commands have run, and a repeated rollback must not run them again.
            original.rollback = history.rollback
        if self.wanted != before:
            self.services.record.fallback = before
        elif not history.untested:
            # Most runs find nothing to do, and every step below asks for the same states.
            self._systemd.queries.remember()
        drained, done, error = os.path.exists(DRAINED), {}, None
        try:
            done = self.switch(self.wanted)
            self._wait_until_serving()
            # Before the test, which skips these workers.
            self._untested_workers = bool(self.services.deferred(self.services.read()))
            if history.untested and not drained:
                self._test().run(compare=history.untested == "release")
        except UnitError as raised:
            error = raised
        if self.wanted != before:
            self._settle(error, history, before, original, switched=True)
        else:
            # A repeated deploy repeats the comparison, and can still undo the switch that the earlier run made.
            fallback = self.services.record.fallback if isinstance(error, BrokenTasks) else ""
            self._settle(error, history, fallback, self._undone(history, fallback), switched=False)
        if not error:
            if drained and history.untested:
                self._warn_untried(release if history.untested == "release" else "")
            elif self._goes_back or not self._untested_workers:
                history.untested = ""
            self._record_start(history, before if self.wanted != before else None)
        return done

    def outlook(self) -> dict[str, Any]:
        """Return the results `finishing`, `pending` and `problem` of an activation."""
        found = self.services.read()
        awaited = {} if self._goes_back else self.services.awaited(found)
        # A worker may have exited during the test.
        remains = self._untested_workers or set(linked_units(self.application)) - self.units(self.running()).keys()
        pending = "later" if (awaited or remains) and not self._goes_back else ""
        if pending and self.services.holds_up_other_hosts(found):
            pending = "now"
        return {"finishing": self.services.describe(found, awaited), "pending": pending, "problem": self._problem}

    def finish(self) -> None:
        """Test the workers that have started since the activation, and remove those that have stopped permanently.

        Raises:
            UnitError: as `activate` does.
        """
        history, fallback, found = self._history(), self.services.record.fallback, self.services.read()
        self.services.clean_up()
        if os.path.exists(DRAINED):
            return
        try:
            # An operator may have stopped a worker in the meantime.
            units = [unit for unit in self.units(self.running()) if found[unit]["ActiveState"] != "inactive" or found[unit]["Job"]]
            self.services.wait_until_serving(units)
            if history.untested:
                self._test().run(compare=history.untested == "release")
        except UnitError as error:
            self._settle(error, history, fallback if history.untested else "", self._undone(history, fallback), switched=True)
        else:
            history.untested = ""
            self._record_start(history, fallback)

    def _settle(self, error: UnitError | None, history: History, fallback: str, undone: History, switched: bool) -> None:
        """Decide on the result of a switch, and carry out the decision.

        Args:
            error: the fault, if there is one.
            history: the history with the switch.
            fallback: the revision to return to; empty if there is none.
            undone: the history without the switch.
            switched: whether this run has changed the revision.

        Raises:
            UnitError: unless the decision is to keep the revision.
        """
        release = history.name_at(os.path.join(self._next, RELEASE)) if self.running() == fallback else history.current
        switch = Switch(
            _fault_of(error),
            goes_back=self._goes_back,
            has_fallback=bool(fallback) and os.path.isdir(self.folder(fallback)),
            is_new_release=history.untested == "release" and release != self._release_in(history, fallback),
            failed_before=self._failed_before(error, switched),
            rolls_back_broken_tasks=self._module.params.get("broken_tasks", "rollback") == "rollback",
        )
        decision = decide(switch)
        if error is None:
            return
        if decision.action is Action.ROLL_BACK and isinstance(error, BrokenTasks):
            self._roll_back_tasks(switch, error, release, fallback, undone)
        elif decision.action is Action.ROLL_BACK:
            decision = self._roll_back_services(switch, error, release, fallback, undone)
        if isinstance(error, BrokenTasks | InconclusiveTest):
            self._record_start(history, fallback if switched else None)
            # A new host has nothing to roll back to, but the hosts that have switched before it do.
            if isinstance(error, BrokenTasks) and switched and not fallback and switch.rolls_back_broken_tasks:
                raise ReleaseRejected(error.report_rejection(), release, unjudged=error.to_json()) from error
            self._report_test(decision, error, history)
        elif isinstance(error, ServicesFailed) and (switch.failed_before or decision.action is Action.KEEP):
            self._report_earlier_fault(decision, error, history)
        elif decision.blames_release:
            history.set_outcome(release, FAILED_START)
            history.stack = [name for name in history.stack if name != release]
            # Otherwise the next rollback would try to complete one that led here.
            history.rollback = None
            history.save()
            raise UnitError(f"{error}{rollback_hint(history)}") from error
        else:
            raise error

    def _failed_before(self, error: UnitError | None, switched: bool) -> bool:
        """Return whether the previous revision has the same fault, so that returning to it would not help."""
        if not isinstance(error, ServicesFailed):
            return False
        if error.broker_error:
            return not switched or not self.services.earlier.loads or bool(self.services.earlier.broker_error)
        return switched and bool(error.units) and error.units <= self.services.record.faults.keys()

    def _report_test(self, decision: Decision, error: BrokenTasks | InconclusiveTest, history: History) -> None:
        if isinstance(error, BrokenTasks):
            raise UnitError(error.report_failure()) from error
        if decision.action is Action.FAIL:
            raise UnitError(
                "The services started, but the test task could not be run. This host keeps the new revision, because the cause may be "
                "outside it. Check the broker, the result backend and their settings, then repeat the command.\n"
                f"{error}{rollback_hint(history)}"
            ) from error
        self._module.warn(f"{socket.gethostname()} was rolled back, but the test task could not be run. {error}")

    def _report_earlier_fault(self, decision: Decision, error: ServicesFailed, history: History) -> None:
        history.switched(started=False)
        if not error.broker_error:
            # The next run repeats the test, but must not record its failure against the release.
            history.untested = "settings"
        history.save()
        if decision.action is Action.KEEP and not decision.fails_at_end:
            self._module.warn(f"{socket.gethostname()} was rolled back. Its services will start when the broker is available. {error}")
            return
        faults = [f"Before this run, {unit} {fault}." for unit, fault in self.services.record.faults.items() if unit in error.units]
        reason = "This host keeps the new revision, because the fault did not begin with it. Fix the cause, then repeat the command."
        self._problem = "\n".join([str(error), *([] if error.broker_error else faults), reason])
        if decision.action is Action.FAIL or self._module.params["wait"]:
            raise UnitError(self._problem) from error

    def _warn_untried(self, release: str) -> None:
        subject = f"release {release}" if release else "new revision"
        remedy = "roll back" if release else "correct the settings and deploy again"
        self._module.warn(
            f"The {subject} of {self.application} was not tried on {socket.gethostname()}, because the host is drained. Undraining "
            f"the host starts its workers. If they fail, {remedy}."
        )
