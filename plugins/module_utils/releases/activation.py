"""Switch a host to the next revision, test it, and carry out the decision to keep it, to roll back or to fail."""

from __future__ import annotations

import os
import shutil
import socket
from copy import deepcopy
from dataclasses import replace
from functools import cached_property
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host.ownership import UNITS
from ..host.systemd_units import DRAINED, Systemd, UnitError, remove_files, replace_link
from . import timers
from .broken_tasks import BrokenTasks
from .host_revisions import HostRevisions
from .release_history import BROKE_TASKS, FAILED_ELSEWHERE, FAILED_START, History, release_id
from .revision_check import CHECK_TIME
from .revision_copies import copy
from .revisions import PLATFORM, RELEASE, contents_of, link_unit, linked_units, prefixes_of, remove_drop_ins
from .round_trip import COMPARISON, TIMED_OUT, run_round_trip, without
from .service_errors import InconclusiveTest, ReleaseRejected, ServicesFailed, WorkersSilent
from .service_switch import BROKER_PATIENCE, BUSY_AFTER, Services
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


class Activation(HostRevisions):
    """The states `active`, `finished` and `reverted` of the module `celery_revision`."""

    def __init__(self, module: AnsibleModule, systemd: Systemd) -> None:
        super().__init__(module, systemd)
        self._goes_back = module.params.get("rollback") == "back"
        self._problem, self._untested_workers = "", False

    @cached_property
    def services(self) -> Services:
        """The application's workers and beat."""
        return Services(self._module, self._systemd, self._top)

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
        if self._module.params.get("deploy_commands") is not None and not self._module.params["keep_release"]:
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
                self._test(compare=history.untested == "release")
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
                self._test(compare=history.untested == "release")
        except UnitError as error:
            self._settle(error, history, fallback if history.untested else "", self._undone(history, fallback), switched=True)
        else:
            history.untested = ""
            self._record_start(history, fallback)

    def revert(self, rejected: str, fallback: str) -> bool:
        """Return to the revision `fallback`, if this host runs the release that another host has `rejected`. Return whether it did.

        Raises:
            UnitError: if the previous revision is gone, or its services do not start.
        """
        history = self._history()
        release = history.current
        if release_id(release) != release_id(rejected):
            return False
        if self._release_in(history, fallback) in ("", release):
            raise UnitError("It has no previous release to return to. Drain it, or deploy a fix.")
        if self._module.check_mode:
            return True
        history = self._undone(history, fallback)
        history.set_outcome(release, FAILED_ELSEWHERE)
        self.services.record.fallback = ""
        try:
            self.switch(fallback)
            self._wait_until_serving()
        finally:
            history.save()
        self._remove_revisions()
        if problem := self.services.requeue_held():
            self._module.warn(problem)
        return True

    def would_do(self) -> dict[str, str]:
        """Return what activating the wanted revision would do with units."""
        return self.services.plan(os.path.exists(DRAINED)) | timers.stopped(self._systemd, self._current)

    def link(self) -> None:
        """Point the option `links` to the current revision."""
        for link in self._module.params["links"]:
            replace_link(link["path"], os.path.join(self._current, link["to"]))

    def switch(self, revision: str, undo: bool = False) -> dict[str, str]:
        """Make a revision the current one, and queue the restarts of its services; return what was done, by unit.

        Raises:
            UnitError: if systemd refuses a unit.
        """
        units = self.units(revision)
        self.services.prepare(revision != self.running(), ask=not undo)
        for unit, name in self.units(self.running()).items():
            if unit not in units:
                # It needs its own file until it has stopped, but must not start at boot.
                link_unit(f"{self.folder(self.running())}/units/{name}")
                remove_files(f"{UNITS}/multi-user.target.wants/{unit}")
        removed = timers.remove(self._systemd, self.application, self.folder(revision))
        replace_link(self._current, f"revisions/{revision}")
        self.link()
        timers.link(self._current)
        for name in units.values():
            link_unit(f"{self._current}/units/{name}")
        # Until a deploy has replaced it, celery-exec of version 0.2.0 needs them.
        if os.path.islink(f"{UNITS}/celery-{self.application}-exec@.service.d/{PLATFORM}"):
            remove_drop_ins(self._systemd, self._top, *prefixes_of(self.application))
        return self.services.restart(os.path.exists(DRAINED)) | removed | timers.start(self._systemd, self._current)

    def _wait_until_serving(self) -> None:
        patience = BUSY_AFTER if self._goes_back and self.services.earlier.broker_error else BROKER_PATIENCE
        try:
            self.services.wait_until_serving([] if os.path.exists(DRAINED) else self.units(self.running()), patience)
        finally:
            self.services.clean_up()

    def _test(self, compare: bool = False) -> None:
        """Run the test task, and with `compare` judge the release by the runs of the application's tasks.

        Raises:
            WorkersSilent: if the broker was reachable, and workers did not run the task.
            BrokenTasks: if the release breaks tasks.
            InconclusiveTest: if the test ended without a result.
        """
        found = self.services.read()
        nodes = {found[unit].option("hostname"): unit for unit in self.units(self.running()) if found[unit].is_worker}
        idle = {*self.services.deferred(found), *(unit for unit in found if found[unit]["ActiveState"] == "inactive")}
        skipped = [f"--worker={node}" for node, unit in nodes.items() if unit in idle]
        command = [word for word in self._module.params["try_command"] if word not in skipped]
        if not command or (skipped and len(skipped) == len(nodes)):
            return
        result = run_round_trip(self._module, command if compare else without(COMPARISON, command))
        for warning in result.warnings:
            self._module.warn(f"{self.application} on {socket.gethostname()}: {warning}")
        if result.broken:
            raise BrokenTasks(result.broken, self.application, self._module.params["program"])
        if result.status == 1:
            units = [nodes[node] for node in result.silent if node in nodes]
            message = f"The services started, but did not run a test task.\n{result.output}"
            details = f"\n{units[0]}: {self.services.explain(units[0])}" if units else ""
            raise WorkersSilent(message + details, units, self.services.query().broker_error if nodes else "")
        if result.status == TIMED_OUT:
            raise InconclusiveTest(f"The test did not finish within {CHECK_TIME} s.\n{result.output}".strip())
        if result.status:
            raise InconclusiveTest(f"The test ended with exit status {result.status}.\n{result.output}".strip())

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
        if decision.action is Action.ROLL_BACK:
            decision = self._roll_back(switch, error, release, fallback, undone)
        if isinstance(error, BrokenTasks | InconclusiveTest):
            self._record_start(history, fallback if switched else None)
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

    def _roll_back(self, switch: Switch, error: UnitError, release: str, fallback: str, history: History) -> Decision:
        """Return to the previous revision, and decide again with its result.

        Raises:
            UnitError: unless the second decision is to keep the new revision after all. The host then switches to it again.
        """
        failed, is_broken = self.running(), isinstance(error, BrokenTasks)
        message = f"The new revision failed to start. Rolled back to the previous revision.\n{error}"
        if isinstance(error, BrokenTasks):
            message = error.report(rolled_back=True)
        decision, self.services.record.fallback = decide(switch), ""
        try:
            self.switch(fallback, undo=True)
            self._wait_until_serving()
            if isinstance(error, WorkersSilent) and error.units:
                self._test()
        except InconclusiveTest as second:
            message += f"\nWith the previous revision: {second}"
        except ServicesFailed as second:
            fails_too = bool(second.broker_error) or not second.units <= self.services.record.faults.keys()
            decision = decide(replace(switch, fallback_fails=fails_too))
            if decision.action is Action.KEEP:
                self.switch(failed, undo=True)
                return decision
            if fails_too and not is_broken:
                message = (
                    "The new revision failed to start. Rolled back to the previous revision, which also failed to start. The cause is "
                    f"probably outside the release.\n{error}"
                )
            message += f"\nWith the previous revision: {second}"
        finally:
            if decision.blames_release:
                history.set_outcome(release, BROKE_TASKS if is_broken else FAILED_START)
            history.save()
        # The failed revision would keep its release from being pruned.
        self._remove_revisions()
        if problem := self.services.requeue_held():
            message += f"\n{problem}"
        raise (ReleaseRejected(message, release) if decision.blames_release else UnitError(message)) from error

    def _report_test(self, decision: Decision, error: BrokenTasks | InconclusiveTest, history: History) -> None:
        if isinstance(error, BrokenTasks):
            raise UnitError(error.report(rolled_back=False)) from error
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

    def _release_in(self, history: History, revision: str) -> str:
        return history.name_at(os.path.join(self.folder(revision), RELEASE)) if revision else ""

    def _undone(self, history: History, fallback: str) -> History:
        """Return a copy of the history for a host that returns to `fallback` after its switch was recorded."""
        undone = deepcopy(history)
        undone.untested = ""
        if history.current != self._release_in(history, fallback):
            undone.stack = [name for name in history.stack if name != history.current]
        return undone

    def _record_start(self, history: History, fallback: str | None) -> None:
        """Record that the current revision runs, and prune. Other revisions than `fallback` are removed, unless it is None."""
        history.switched(started=not os.path.exists(DRAINED))
        if fallback is not None:
            self._remove_revisions(fallback)
        self._prune_releases(history)

    def _remove_revisions(self, *kept: str) -> None:
        """Remove the other revisions that are not in use, because they hold secrets."""
        for name in set(os.listdir(self.folder(""))) - {self.running(), *kept} - self.services.revisions_in_use():
            shutil.rmtree(self.folder(name), ignore_errors=True)
