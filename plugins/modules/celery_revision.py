#!/usr/bin/python
"""Ansible module `celery_revision`: check and activate what an application's services run with, as a whole."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_revision
short_description: Check and activate a revision of a Celery application on a host (internal)
description:
  - A revision consists of a release of the code, settings, credentials, the sandbox and the units. Roles write the desired revision to the
    directory C(next). The link C(current) points to the active revision.
  - Activation copies the revision to C(revisions/<digest>), switches C(current) atomically, and restarts all outdated services at once.
    If a service fails to start, the module rolls back to the previous revision, unless that service or the broker was already unhealthy.
  - A busy worker finishes its tasks before it restarts. Meanwhile, a temporary copy of its unit serves its queues with the new revision.
  - Checks and activations are recorded in the release history, which C(celery_releases) reads. Both remove releases that are no longer
    needed.
  - A host that version 0.1.0 deployed is migrated when its first revision is activated. Its services finish their tasks; beat's
    schedule, the logs and the state are moved.
options:
  application:
    description: The application's name, as used in its units and directory. Required unless I(state) is C(absent).
    type: str
  path:
    description: The directory with one subdirectory per application, each of which contains C(next), C(revisions) and C(current).
    type: path
    default: /etc/celery
  keep:
    description: For C(absent), the names of the applications to keep. By default, all are kept.
    type: list
    elements: str
  keep_producers:
    description: For C(absent), the names of the applications whose producer configuration to keep. By default, all are kept.
    type: list
    elements: str
  contents:
    description: For C(checked), glob patterns of the entries in C(next) that belong to the revision. Other entries are removed.
    type: list
    elements: str
    default: ["*"]
  state:
    description: >-
      C(checked) runs I(check_command) if the desired revision differs from the current one. C(active) activates it. C(absent) stops all
      applications except those in I(keep), and removes their units and revisions. It also removes the producer configuration of
      applications that are not in I(keep_producers), and restarts the affected services even if C(celery_producer_restart) is false.
      C(finished) completes an activation that did not I(wait), and takes the same options.
    type: str
    choices: [checked, active, finished, absent]
    default: active
  overlap:
    description: Whether a busy worker gets a temporary copy. A worker that runs one task at a time never does.
    type: bool
    default: true
  wait:
    description: >-
      For C(active), whether to wait for busy workers that have no copy, are being removed or use other settings. A rollback to an earlier
      release never waits.
    type: bool
    default: true
  check_command:
    description: >-
      Command that must succeed before the revision can be activated. systemd has reloaded its files when it runs. Lines on its standard
      error that begin with C(Warning:) become Ansible warnings.
    type: list
    elements: str
    default: []
  compare:
    description: Whether to return C(revisions). I(check_command) must be C(celery-platform check).
    type: bool
    default: false
  try_command:
    description: >-
      For C(active), a command that tests the services after the revision has changed. Exit status 1 rolls the host back. Any other failure
      means that the test could not run, so the module fails but keeps the new revision. Each run repeats the test until it has passed. It
      is skipped on a drained host, with a warning. The options C(--compare) and C(--watch) of C(celery-platform round-trip) are passed
      only for a new release. Exit status 65 then means that it breaks tasks.
    type: list
    elements: str
    default: []
  program:
    description: The command line of C(celery-stack) for this inventory, for the commands in messages.
    type: str
    default: celery-stack
  releases:
    description: The directory of all releases, which also holds their history. Required for C(active).
    type: path
  keep_releases:
    description: The number of earlier releases to keep for rollbacks. Builds that never ran do not count.
    type: int
    default: 3
  commit:
    description: For C(checked), the Git commit to record for a new release.
    type: str
    default: ""
  rollback:
    description: >-
      Marks the revision as a rollback. C(back) removes the current release from the stack of releases that ran. C(forward) adds the desired
      release to it, as a deploy does. C(checked) leaves the history unchanged in both cases.
    type: str
    choices: [back, forward]
  deploy_commands:
    description: >-
      A digest of each deploy command. C(checked) compares them with those of the last deploy, and C(active) records that they have run.
    type: list
    elements: str
  keep_release:
    description: Whether the run keeps the current release. It then runs no deploy commands, and C(checked) warns if they are due.
    type: bool
    default: false
  failure_note:
    description: For C(active), text to append to the message if the activation fails.
    type: str
    default: ""
  writable_paths:
    description: For C(active), directories that the services may write to. Files that the legacy layout's user owns are given to I(user).
    type: list
    elements: path
    default: []
  user:
    description: For C(active), the user that the services run as.
    type: str
  links:
    description: Symbolic links to paths in the current revision.
    type: list
    elements: dict
    default: []
    suboptions:
      path:
        description: The path of the link.
        type: path
        required: true
      to:
        description: The link's target, a path in the current revision.
        type: str
        required: true
author: Celery Platform
"""

RETURN = r"""
revision:
  description: The digest of the desired revision.
  returned: when state is checked or active
  type: str
release:
  description: The name of the desired revision's release, for the audit log.
  returned: when state is checked or active
  type: str
new_release:
  description: Whether its release differs from the current revision's release.
  returned: when state is checked or active
  type: bool
commands_due:
  description: >-
    Whether the deploy commands must run, because the release, a command, or the application's own environment or files have changed.
  returned: when state is checked
  type: bool
new_revision:
  description: Whether the desired revision differs from the current one.
  returned: when state is checked or active
  type: bool
revisions:
  description: With I(compare) and a new revision, the result of M(celery_platform.stack.celery_deployed). Otherwise empty.
  returned: when state is checked
  type: dict
removed:
  description: >-
    Obsolete entries that were removed from the desired revision. For C(absent), the removed applications, with a note on those that had
    producers on this host.
  returned: when state is checked or absent
  type: list
done:
  description: The action taken for each unit, by unit name.
  returned: when state is active
  type: dict
finishing:
  description: A message for each worker that is still finishing its tasks.
  returned: when state is active, except in check mode
  type: list
pending:
  description: Whether C(finished) must follow, either C(now), or C(later) when the other hosts have switched. Otherwise empty.
  returned: when state is active, except in check mode
  type: str
problem:
  description: For a rollback that does not I(wait), a fault that both releases have. Other runs fail with this message.
  returned: when state is active, except in check mode
  type: str
"""

import os
import re
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from copy import deepcopy
from functools import cached_property
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import safe_paths
from ..module_utils.host.load_errors import load_advice
from ..module_utils.host.ownership import UNITS
from ..module_utils.host.systemd_units import DRAINED, Systemd, UnitError, remove_files, replace_link, result_of
from ..module_utils.releases import broken_tasks, comparison, deploy_commands, timers
from ..module_utils.releases.application_removal import remove_others, remove_producers
from ..module_utils.releases.application_script import ANSWER, ScriptError, answer_in
from ..module_utils.releases.broken_tasks import BrokenTasks
from ..module_utils.releases.legacy_layout import LegacyLayout
from ..module_utils.releases.release_history import BROKE_TASKS, FAILED_CHECK, FAILED_START, History
from ..module_utils.releases.release_pruning import prune
from ..module_utils.releases.revisions import (
    PLATFORM,
    RELEASE,
    contents_of,
    identity,
    link_unit,
    linked_units,
    locked,
    prefixes_of,
    remove_drop_ins,
    units_of,
)
from ..module_utils.releases.service_errors import ServicesFailed, WorkersSilent
from ..module_utils.releases.service_switch import BROKER_PATIENCE, BUSY_AFTER, Services

#: Lines of a failed check that are shown.
CHECK_LINES = 20
#: What is said to who deploys an application that writes where it may not.
WRITABLE = (
    "Declare the paths that the application writes to. Use celery_app_state_folders and celery_app_state_files for paths in its source "
    "tree, and celery_app_writable_paths for other directories."
)
#: Where an application's source says which Python it was written for.
PYTHONS = {".python-version": r"^(3\.\d+)", "Dockerfile": r"^FROM \S*\bpython:(3\.\d+)"}
#: Seconds that a check may take.
CHECK_TIME = 300
#: The prefix of a warning on the check's standard error.
WARNING = "Warning: "
#: Options of `celery-platform check` since 0.3.0. A release keeps the runtime package that it was built with, which may be older.
BROKER_OPTIONS = ("--broker", "--allow-unchecked", "--consumer-timeout", "--worker-time-limit")
#: Seconds to wait before each further attempt of a test task that found the broker unreachable, as it is during a failover.
RETRY_DELAYS = (5, 10)
#: The exit status of `timeout` when it has ended a command.
TIMED_OUT = 124


@contextmanager
def closed_to_others() -> Iterator[None]:
    """Create files and folders for root alone: a copy gets its mode only when it is complete."""
    before = os.umask(0o077)
    try:
        yield
    finally:
        os.umask(before)


def copy_owner(source: str, target: str) -> None:
    """Give a file, folder or link the owner and the group of another."""
    owner = os.lstat(source)
    os.chown(target, owner.st_uid, owner.st_gid, follow_symlinks=False)


def copy(source: str, paths: list[str], target: str) -> None:
    """Copy files of a folder to a new one that appears as a whole, with modes, owners and times.

    Raises:
        OSError: if they cannot be copied.
    """
    partial = f"{target}.new"
    shutil.rmtree(partial, ignore_errors=True)
    os.makedirs(partial, mode=0o755)
    with closed_to_others():
        for path in paths:
            os.makedirs(os.path.join(partial, os.path.dirname(path)), exist_ok=True)
            safe_paths.copy(os.path.join(source, path), os.path.join(partial, path))
    # Last, and from the inside out: a container's account owns its credentials directory.
    for folder in sorted({os.path.dirname(path) for path in paths} - {""}, reverse=True):
        shutil.copystat(os.path.join(source, folder), os.path.join(partial, folder))
        copy_owner(os.path.join(source, folder), os.path.join(partial, folder))
    os.sync()
    os.rename(partial, target)


def other_python(release: str) -> list[str]:
    """Return a line for each file of an application's source that names another Python than the one its release runs on."""
    if not safe_paths.has_no_links(release, "venv/pyvenv.cfg"):
        return []
    used = "".join(matches_of(os.path.join(release, "venv", "pyvenv.cfg"), r"^version = (3\.\d+)")[:1])
    return [
        f"The application's {name} requires Python {wanted}, but this host uses {used}. Set celery_app_python to a matching interpreter."
        for name, pattern in PYTHONS.items()
        if safe_paths.has_no_links(release, f"app/{name}")
        for wanted in matches_of(os.path.join(release, "app", name), pattern)[:1]
        if used and wanted != used
    ]


def matches_of(path: str, pattern: str) -> list[str]:
    """Return what a pattern finds in the lines of a file; nothing if there is no such file."""
    if not os.path.isfile(path):
        return []
    with open(path, encoding="utf-8", errors="replace") as file:
        return re.findall(pattern, file.read(), re.MULTILINE)


def rollback_hint(history: History) -> str:
    """Return a line that suggests a rollback, if one would undo the deploy of an untested release."""
    helps = history.untested == "release" and history.earlier() and not history.rollback
    return "\nTo return to the previous release, run `celery-stack rollback`." if helps else ""


class Site:
    """The revisions of an application on this host."""

    def __init__(self, module: AnsibleModule, systemd: Systemd) -> None:
        self._module = module
        self._systemd = systemd
        self.application = module.params["application"]
        self._top = os.path.join(module.params["path"], self.application)
        self._current = os.path.join(self._top, "current")
        self._next = os.path.join(self._top, "next")
        self._paths = list(contents_of(self._next, module.params["contents"]))
        #: What an earlier run wrote, and this one does not want.
        self.stale = sorted(set(contents_of(self._next, ["*"])) - set(self._paths)) if module.params["state"] == "checked" else []
        for path in [] if module.check_mode else self.stale:
            safe_paths.remove(os.path.join(self._next, path))
        self.wanted = identity(self._next, self._paths)
        self._goes_back = module.params.get("rollback") == "back"
        self._problem, self._untested_workers = "", False
        self._broken: BrokenTasks | None = None
        self.revisions: dict[str, Any] = {}

    @cached_property
    def services(self) -> Services:
        """The application's workers and beat."""
        return Services(self._module, self._systemd, self._top)

    def folder(self, revision: str) -> str:
        """Return the folder of a revision."""
        return os.path.join(self._top, "revisions", revision)

    def running(self) -> str:
        """Return the current revision; '' if there is none."""
        return os.path.basename(os.readlink(self._current)) if os.path.islink(self._current) else ""

    def release(self) -> str:
        """Return the name of the wanted revision's release."""
        return os.path.basename(os.path.realpath(os.path.join(self._next, RELEASE)))

    def new_release(self) -> bool:
        """Tell whether the wanted revision has another release than the current one."""
        return os.path.realpath(os.path.join(self._next, RELEASE)) != os.path.realpath(os.path.join(self._current, RELEASE))

    def commands_due(self) -> bool:
        """Return whether this run must execute the deploy commands. Warn if they are due in a run that keeps the release."""
        wanted = self._module.params.get("deploy_commands")
        if self.new_release() or not wanted:
            return self.new_release()
        done, keeps_release = self._history().commands, self._module.params["keep_release"]
        if done is None:
            return not keeps_release
        reason = deploy_commands.reason_to_run(wanted, done, self._current, self._next)
        if reason and keeps_release:
            # The inventory's commands may belong to a newer release than the one that runs.
            self._module.warn(
                f"The deploy commands of {self.application} were not run, although {reason}, because this run keeps the release. "
                "If they are needed, run them with celery-exec."
            )
            return False
        return bool(reason)

    def units(self, revision: str) -> dict[str, str]:
        """Return the names of the files of a revision's units, by unit."""
        return units_of(self.folder(revision))

    def check(self) -> None:
        """Run the check of the wanted revision, and pass on its warnings.

        Raises:
            UnitError: if it fails, with the end of what it printed.
        """
        command = self._module.params["check_command"]
        if not command or self.wanted == self.running():
            return
        timers.check_schedules(self._module, self._next)
        # In place of celery-exec, whose reload leaves no record, so that the next role would reload again.
        self._systemd.reload_if_changed()
        if not self._module.params.get("compare"):
            self._run_check(command)
            return
        try:
            record = comparison.descriptions_file(self._systemd, self.application)
            self.revisions = comparison.describe_revisions(
                self._module, self.application, lambda: self._run_check(command, "--answer"), record
            )
        except ScriptError as error:
            raise UnitError(comparison.FAILURE.format(error)) from error

    def _run_check(self, command: list[str], *optional: str) -> Any:
        """Run the check, without the `optional` options if the release lacks them. Return the answer that it prints, if any."""
        code, out, error = self._module.run_command(["timeout", str(CHECK_TIME), *command, *optional])
        if optional and code == 2 and "No such option" in error:
            return self._run_check(command)
        # An older release cannot run the gevent pool, so its check must keep failing.
        older = [word for word in command if word.partition("=")[0] not in (*BROKER_OPTIONS, "--pool") or word == "--pool=gevent"]
        if code == 2 and "No such option" in error and older != command:
            if "--broker" in command:
                self._module.warn(f"{self.application}: This release is too old to check the broker. Deploy a new release to check it.")
            code, out, error = self._module.run_command(["timeout", str(CHECK_TIME), *older])
        # Without the host's name, so that Ansible shows a warning once for all hosts.
        for line in error.splitlines():
            if line.startswith(WARNING):
                self._module.warn(f"{self.application}: {line.removeprefix(WARNING)}")
        if code:
            lines = [line for line in (out + error).strip().splitlines() if not line.startswith((WARNING, ANSWER))][-CHECK_LINES:]
            lines += [WRITABLE] if any("Read-only file system" in line for line in lines) else []
            lines += load_advice(out + error) or other_python(os.path.join(self._next, RELEASE))
            raise UnitError(
                "The application failed to start with the new settings. The running services were not changed.\n" + "\n".join(lines)
            )
        return answer_in(out).get("celery-platform")

    def check_and_record(self) -> None:
        """Check the wanted revision, record the result for a new release, and prune, so that failed builds do not accumulate.

        Raises:
            UnitError: if the check fails.
        """
        history = self._history()
        name = history.name_at(os.path.join(self._next, RELEASE)) if self.new_release() else ""
        try:
            self.check()
        except UnitError:
            history.set_outcome(name, FAILED_CHECK)
            raise
        else:
            if name and history.records[name].outcome == FAILED_CHECK:
                history.set_outcome(name, "")
        finally:
            if name and self._module.params["commit"]:
                history.records[name].commit = self._module.params["commit"]
            self._prune_releases(history)

    def _try(self, compare: bool = False) -> str:
        """Run the test task; return why it could not be run, or '' if it passed.

        Raises:
            UnitError: if the broker was reachable and the services did not run the task, or if tasks are broken and the host rolls back.
        """
        found = self.services.read()
        nodes = {found[unit].option("hostname"): unit for unit in self.units(self.running()) if found[unit].is_worker}
        idle = {*self.services.deferred(found), *(unit for unit in found if found[unit]["ActiveState"] == "inactive")}
        skipped = [f"--worker={node}" for node, unit in nodes.items() if unit in idle]
        command = [word for word in self._module.params["try_command"] if word not in skipped]
        command = command if compare else broken_tasks.without_comparison(command)
        if not command or (skipped and len(skipped) == len(nodes)):
            return ""
        for delay in (*RETRY_DELAYS, None):
            code, out, error = self._module.run_command(["timeout", str(CHECK_TIME + broken_tasks.watch_of(command)), *command])
            if code != os.EX_UNAVAILABLE or delay is None:
                break
            time.sleep(delay)
        # An image from a registry may have an older runtime package.
        if compare and code == 2 and "No such option" in error:
            return self._try()
        for line in error.splitlines():
            if line.startswith(WARNING):
                self._module.warn(f"{self.application} on {socket.gethostname()}: {line.removeprefix(WARNING)}")
        if code == os.EX_DATAERR and (answer := answer_in(out)):
            self._broken = BrokenTasks(answer["celery-platform"], command, self.application, self._module.params["program"])
            if self._broken.rolls_back and self.services.record.fallback:
                raise self._broken
            return str(self._broken)
        output = "\n".join((out + error).strip().splitlines()[-CHECK_LINES:])
        if code == 1:
            silent = "".join(re.findall("No reply from (.+)", error)[-1:]).split(", ")
            units = [nodes[node] for node in silent if node in nodes]
            message = f"The services started, but did not run a test task.\n{output}"
            details = f"\n{units[0]}: {self.services.explain(units[0])}" if units else ""
            raise WorkersSilent(message + details, units, self.services.query().broker_error if nodes else "")
        reason = f"The test did not finish within {CHECK_TIME} s." if code == TIMED_OUT else f"The test ended with exit status {code}."
        return f"{reason}\n{output}".strip() if code else ""

    def link(self) -> None:
        """Point the names by which all is known outside to the current revision."""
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

    def activate(self) -> dict[str, str]:
        """Make the wanted revision the current one; if it does not run, the services run as before.

        Raises:
            UnitError: if a unit does not come up, or the test task fails or cannot be run.
        """
        before, history = self.running(), self._history()
        # An interrupted removal leaves part of a revision, perhaps without the drop-in that has its account and sandbox.
        if self.wanted != before and not set(self._paths) <= set(contents_of(self.folder(self.wanted), ["*"])):
            shutil.rmtree(self.folder(self.wanted), ignore_errors=True)
            copy(self._next, self._paths, self.folder(self.wanted))
        if self._module.params.get("deploy_commands") is not None and not self._module.params["keep_release"]:
            history.commands = self._module.params["deploy_commands"]
        original, new_release = deepcopy(history), self.new_release()
        release = history.name_at(os.path.join(self._next, RELEASE))
        history.begin(release, self.wanted != before, self._module.params["rollback"])
        history.save()
        drained, done = os.path.exists(DRAINED), {}
        if self.wanted != before:
            self.services.record.fallback = before
        elif not history.untested:
            # Most runs find nothing to do, and every step below asks for the same states.
            self._systemd.queries.remember()
        try:
            done = self.switch(self.wanted)
            self._wait_until_serving()
            # Before the test, which skips these workers.
            deferred = self.services.deferred(self.services.read())
            obstacle = self._try(history.untested == "release") if history.untested and not drained else ""
        except UnitError as error:
            if self._is_earlier_fault(error, self.wanted != before):
                self._keep(history, error)
                return done
            if before and before != self.wanted:
                if self._module.params["rollback"]:
                    # Its commands have run, and a repeated rollback must not run them again.
                    original.rollback = history.rollback
                self._switch_back(before, original, release if new_release else "", error)
                self._keep(history, error)
                return done
            if history.untested != "release":
                raise
            history.set_outcome(release, FAILED_START)
            history.stack = [name for name in history.stack if name != release]
            # Otherwise the next rollback would try to complete one that led here.
            history.rollback = None
            history.save()
            raise UnitError(f"{error}{rollback_hint(history)}") from error
        history.switched(started=not drained)
        if drained and history.untested:
            self._warn_untried(release if history.untested == "release" else "")
        elif not obstacle and (self._goes_back or not deferred):
            history.untested = ""
        self._untested_workers = bool(deferred)
        if self.wanted != before:
            self._remove_revisions(before)
        self._prune_releases(history)
        self._report_obstacle(obstacle, history)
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
        """Test the workers that have started since the activation, and remove those that have stopped for good.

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
            obstacle = self._try(history.untested == "release") if history.untested else ""
        except UnitError as error:
            if self._is_earlier_fault(error, True):
                self._keep(history, error)
            elif history.untested and fallback:
                release = history.current if history.current != history.name_at(f"{self.folder(fallback)}/{RELEASE}") else ""
                history.stack, history.untested = [name for name in history.stack if name != release], ""
                self._switch_back(fallback, history, release, error)
            raise
        self._report_obstacle(obstacle, history)
        history.untested = ""
        self._remove_revisions(fallback)
        self._prune_releases(history)

    def _report_obstacle(self, obstacle: str, history: History) -> None:
        if self._broken:
            raise UnitError(self._broken.report())
        if obstacle and self._goes_back:
            self._module.warn(f"{socket.gethostname()} was rolled back, but the test task could not be run. {obstacle}")
        elif obstacle:
            raise UnitError(
                "The services started, but the test task could not be run. This host keeps the new revision, because the cause may be "
                "outside it. Check the broker, the result backend and their settings, then repeat the command.\n"
                f"{obstacle}{rollback_hint(history)}"
            )

    def _is_earlier_fault(self, error: UnitError, switched: bool) -> bool:
        """Return whether the previous revision has the same fault, so that returning to it would not help."""
        if not isinstance(error, ServicesFailed):
            return False
        if error.broker_error:
            return not switched or not self.services.earlier.loads or bool(self.services.earlier.broker_error)
        return switched and bool(error.units) and error.units <= self.services.record.faults.keys()

    def _keep(self, history: History, error: ServicesFailed) -> None:
        """Keep the current revision despite a fault that it did not cause.

        Raises:
            UnitError: except in a rollback, which must reach the other hosts.
        """
        history.switched(started=False)
        if not error.broker_error:
            # The next run repeats the test, but must not record its failure against the release.
            history.untested = "settings"
        history.save()
        if error.broker_error and self._goes_back:
            self._module.warn(f"{socket.gethostname()} was rolled back. Its services will start when the broker is available. {error}")
            return
        faults = [f"Before this run, {unit} {fault}." for unit, fault in self.services.record.faults.items() if unit in error.units]
        reason = "This host keeps the new revision, because the fault did not begin with it. Fix the cause, then repeat the command."
        self._problem = "\n".join([str(error), *([] if error.broker_error else faults), reason])
        if not self._goes_back or self._module.params["wait"]:
            raise UnitError(self._problem) from error

    def _switch_back(self, revision: str, history: History, release: str, error: UnitError) -> None:
        """Return to a revision after the current one has failed, and record the failure of its `release`, if that is the cause.

        Raises:
            UnitError: always, unless a rollback finds that both revisions fail. It then switches to its target again.
        """
        failed, message = self.running(), f"The new revision failed to start. Rolled back to the previous revision.\n{error}"
        message = self._broken.report(history.name_at(f"{self.folder(revision)}/{RELEASE}")) if self._broken else message
        self.services.record.fallback = ""
        try:
            self.switch(revision, undo=True)
            self._wait_until_serving()
            if isinstance(error, WorkersSilent) and error.units:
                self._try()
        except ServicesFailed as second:
            if second.broker_error or not second.units <= self.services.record.faults.keys():
                release = ""
                if self._goes_back and isinstance(error, ServicesFailed):
                    self.switch(failed, undo=True)
                    return
                message = (
                    "The new revision failed to start. Rolled back to the previous revision, which also failed to start. The cause is "
                    f"probably outside the release.\n{error}"
                )
            message += f"\nWith the previous revision: {second}"
        finally:
            history.set_outcome(release, BROKE_TASKS if self._broken else FAILED_START)
            history.save()
        # The failed revision would keep its release from being pruned.
        self._remove_revisions()
        if problem := self.services.requeue_held():
            message += f"\n{problem}"
        raise UnitError(message) from error

    def _warn_untried(self, release: str) -> None:
        subject = f"release {release}" if release else "new revision"
        remedy = "roll back" if release else "correct the settings and deploy again"
        self._module.warn(
            f"The {subject} of {self.application} was not tried on {socket.gethostname()}, because the host is drained. Undraining "
            f"the host starts its workers. If they fail, {remedy}."
        )

    def would_do(self) -> dict[str, str]:
        """Return what activating the wanted revision would do with units."""
        return self.services.plan(os.path.exists(DRAINED)) | timers.stopped(self._systemd, self._current)

    def _history(self) -> History:
        return History(self._top, self._module.params["releases"], self._systemd)

    def _remove_revisions(self, *kept: str) -> None:
        """Remove the other revisions that are not in use, because they hold secrets."""
        for name in set(os.listdir(self.folder(""))) - {self.running(), *kept} - self.services.revisions_in_use():
            shutil.rmtree(self.folder(name), ignore_errors=True)

    def _prune_releases(self, history: History) -> None:
        """Save the history, and remove the releases that are no longer needed."""
        self._systemd.removed += prune(self._module, history, self._module.params["keep_releases"])


def work(module: AnsibleModule, systemd: Systemd) -> dict[str, Any]:
    """Do what the module is asked for and return its result.

    Raises:
        UnitError: if the check fails or a unit does not come into its state.
        OSError: if a file cannot be written.
    """
    state = module.params["state"]
    if state == "absent":
        gone = []
        if module.params["keep"] is not None:
            gone += remove_others(module.params["path"], module.params["keep"], systemd, module.check_mode)
        if module.params["keep_producers"] is not None:
            gone += [f"{name} (producers)" for name in remove_producers(module.params["keep_producers"], systemd, module.check_mode)]
        return {"changed": bool(gone), "removed": gone}
    site, legacy = Site(module, systemd), LegacyLayout(module.params["path"])
    result = {"revision": site.wanted, "new_release": site.new_release(), "new_revision": site.wanted != site.running()}
    result["release"] = site.release()
    if state == "checked":
        if not module.check_mode:
            if legacy.is_here():
                legacy.check_directories(site.application)
                legacy.open_directories()
            # No revision protects the running release of the legacy layout from pruning.
            if legacy.is_here() or module.params["rollback"] or not module.params["releases"]:
                site.check()
            else:
                site.check_and_record()
        result["revisions"] = site.revisions
        return {"changed": bool(site.stale or systemd.removed), "removed": site.stale, "commands_due": site.commands_due(), **result}
    earlier = legacy.is_here()
    if module.check_mode:
        done = site.would_do()
        return {"changed": earlier or site.wanted != site.running() or bool(done), "done": done, **result}
    if earlier:
        if legacy.user() != module.params["user"]:
            module.warn(
                f"The services of {site.application} now run as {module.params['user']}. If a database or a directory expects the account "
                f"{legacy.user()}, set celery_app_user: {legacy.user()} and deploy again."
            )
        legacy.migrate(systemd, *(module.params[name] for name in ("application", "user", "releases", "writable_paths")))
    changed = earlier or site.wanted != site.running()
    with failure_note(module):
        done = site.activate()
    return {"changed": changed or bool(done or systemd.removed), "done": done, **result, **site.outlook()}


@contextmanager
def failure_note(module: AnsibleModule) -> Iterator[None]:
    """Append the option `failure_note` to a UnitError."""
    try:
        yield
    except UnitError as error:
        raise UnitError(f"{str(error).rstrip()}\n{module.params['failure_note']}".rstrip()) from error


def work_and_wait(module: AnsibleModule, systemd: Systemd) -> dict[str, Any]:
    """Do the work, then wait for busy workers if required. Raises as `work` does."""
    result: dict[str, Any] = {"changed": False}
    if module.params["state"] != "finished":
        with locked():
            result = work(module, systemd)
        if not (result.get("pending") and module.params["wait"]):
            return result
    if not module.check_mode:
        site = Site(module, systemd)
        revision = site.running()
        # Without the lock: the module survives a Ctrl-C, and must neither delay the next run nor act on its revision.
        site.services.wait_for_tasks()
        with locked(), failure_note(module):
            if site.running() == revision:
                site.finish()
    return result | {"changed": result["changed"] or bool(systemd.removed), "pending": ""}


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "application": {"type": "str"},
            "path": {"type": "path", "default": "/etc/celery"},
            "keep": {"type": "list", "elements": "str"},
            "keep_producers": {"type": "list", "elements": "str"},
            "contents": {"type": "list", "elements": "str", "default": ["*"]},
            "state": {"type": "str", "choices": ["checked", "active", "finished", "absent"], "default": "active"},
            "overlap": {"type": "bool", "default": True},
            "wait": {"type": "bool", "default": True},
            "check_command": {"type": "list", "elements": "str", "default": []},
            "compare": {"type": "bool", "default": False},
            "try_command": {"type": "list", "elements": "str", "default": []},
            "program": {"type": "str", "default": "celery-stack"},
            "releases": {"type": "path"},
            "keep_releases": {"type": "int", "default": 3},
            "commit": {"type": "str", "default": ""},
            "rollback": {"type": "str", "choices": ["back", "forward"]},
            "deploy_commands": {"type": "list", "elements": "str"},
            "keep_release": {"type": "bool", "default": False},
            "failure_note": {"type": "str", "default": ""},
            "user": {"type": "str"},
            "writable_paths": {"type": "list", "elements": "path", "default": []},
            "links": {
                "type": "list",
                "elements": "dict",
                "default": [],
                "options": {"path": {"type": "path", "required": True}, "to": {"type": "str", "required": True}},
            },
        },
        required_if=[
            ("state", "checked", ["application"]),
            ("state", "active", ["application", "releases", "user"]),
            ("state", "finished", ["application", "releases"]),
        ],
        required_by={"deploy_commands": "releases"},
        supports_check_mode=True,
    )
    systemd = Systemd(module)
    result_of(module, lambda: work_and_wait(module, systemd), systemd.removed)


if __name__ == "__main__":
    main()
