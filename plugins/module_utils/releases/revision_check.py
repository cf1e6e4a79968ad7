"""Check the next revision before any service is switched to it."""

from __future__ import annotations

import os
import re
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host import safe_paths
from ..host.load_errors import load_advice
from ..host.systemd_units import Systemd, UnitError
from ..upgrades import runtime_versions
from . import comparison, deploy_commands, timers
from .application_script import ANSWER, ScriptError, answer_in, runtime_is_before
from .host_revisions import HostRevisions, is_drained
from .release_history import FAILED_CHECK
from .revisions import RELEASE

#: Lines of a failed check that are shown.
CHECK_LINES = 20
#: The advice for an application that writes to a read-only path.
WRITABLE = (
    "Declare the paths that the application writes to. Use celery_app_state_folders and celery_app_state_files for paths in its source "
    "tree, and celery_app_writable_paths for other directories."
)
#: The files in which an application names its Python version. Workers cannot run on a version before 3.11.
PYTHONS = {".python-version": r"^(3\.1[1-9])", "Dockerfile": r"^FROM \S*\bpython:(3\.1[1-9])"}
#: Seconds that a check may take.
CHECK_TIME = 300
#: The prefix of a warning on the check's standard error.
WARNING = "Warning: "


def other_python(release: str) -> list[str]:
    """Return a line for each file of an application's source that names another Python version than its release uses."""
    if not safe_paths.has_no_links(release, "venv/pyvenv.cfg"):
        return []
    used = "".join(matches_of(os.path.join(release, "venv", "pyvenv.cfg"), r"^version = (3\.\d+)")[:1])
    return [
        f"The application's {name} names Python {wanted}, but this host uses {used}. If that causes the error, set celery_app_python."
        for name, pattern in PYTHONS.items()
        if safe_paths.has_no_links(release, f"app/{name}")
        for wanted in matches_of(os.path.join(release, "app", name), pattern)[:1]
        if used and wanted != used
    ]


def matches_of(path: str, pattern: str) -> list[str]:
    """Return a pattern's matches in the lines of a file; [] if the file does not exist."""
    if not os.path.isfile(path):
        return []
    with open(path, encoding="utf-8", errors="replace") as file:
        return re.findall(pattern, file.read(), re.MULTILINE)


class RevisionCheck:
    """The state `checked` of the module `celery_revision`."""

    def __init__(self, module: AnsibleModule, systemd: Systemd, revisions: HostRevisions) -> None:
        self._module = module
        self._systemd = systemd
        self._revisions = revisions
        self._application = revisions.application
        #: The descriptions of the current and the next revision, if the check has compared them.
        self.descriptions: dict[str, Any] = {}

    def commands_due(self) -> bool:
        """Return whether this run must execute the deploy commands. Warn if they are due in a run that keeps the release."""
        wanted, keeps_release = self._module.params.get("deploy_commands"), self._module.params.get("keep_release")
        if self._revisions.new_release() or not wanted:
            return self._revisions.new_release() and not keeps_release
        done = self._revisions.load_history().commands
        if done is None:
            return not keeps_release
        reason = deploy_commands.reason_to_run(wanted, done, self._revisions.current, self._revisions.next, self._revisions.files)
        if reason and keeps_release:
            # Only warn, because the inventory's commands may belong to a newer release than the one that runs.
            self._module.warn(
                f"The deploy commands of {self._application} were not run, although {reason}, because this run keeps the release. "
                "If they are needed, run them with celery-exec."
            )
            return False
        return bool(reason)

    def runs_workers(self) -> bool:
        """Return whether this host already runs workers, on which a switch would test the new release."""
        return not is_drained() and any("-worker@" in unit for unit in self._revisions.running_units())

    def running_companions(self) -> list[str]:
        """Return the units of the companions without a schedule that this host already runs."""
        if is_drained():
            return []
        return [unit for unit in self._revisions.running_units() if "-companion@" in unit]

    def is_untested(self) -> bool:
        """Return whether an earlier run has switched this host, and its test has not passed."""
        return bool(self._module.params["releases"] and self._revisions.running() and self._revisions.load_history().untested)

    def check(self) -> None:
        """Run the check of the wanted revision, and pass on its warnings.

        Raises:
            UnitError: if it fails, with the end of its output, or if the release's runtime package is too old.
        """
        command = self._module.params["check_command"]
        if not command or not self._revisions.new_revision():
            return
        timers.check_schedules(self._module, self._revisions.next)
        # Reload systemd here. celery-exec could do it too, but it leaves no record, so the next role would reload again.
        self._systemd.reload_if_changed()
        self._check_runtime()
        if not self._module.params.get("compare"):
            self._run_check(command)
            return
        try:
            record = comparison.descriptions_file(self._systemd, self._application)
            self.descriptions = comparison.describe_revisions(
                self._module, self._application, lambda: self._run_check(command, "--answer"), record
            )
        except ScriptError as error:
            raise UnitError(comparison.FAILURE.format(error)) from error

    def _check_runtime(self) -> None:
        """Raise UnitError if the release has an unsupported runtime package. Only a release that this run did not build can have one."""
        params = self._module.params
        is_image = os.path.exists(os.path.join(self._revisions.next, RELEASE, "image"))
        if not (params.get("rollback") or params.get("keep_release") or is_image):
            return
        if runtime_is_before(self._module, self._application, "next", runtime_versions.OLDEST):
            fix = "Deploy its commit again, which builds a new release."
            if is_image:
                fix = "Build a new image from its commit, and deploy that image."
            raise UnitError(f"{runtime_versions.TOO_OLD} The running services were not changed. {fix}")

    def _run_check(self, command: list[str], *options: str) -> Any:
        """Run the check, and return the answer that it prints, if any."""
        code, out, error = self._module.run_command(["timeout", str(CHECK_TIME), *command, *options])
        # Omit the host's name, so that Ansible shows a warning once for all hosts.
        for line in error.splitlines():
            if line.startswith(WARNING):
                self._module.warn(f"{self._application}: {line.removeprefix(WARNING)}")
        if code:
            lines = [line for line in (out + error).strip().splitlines() if not line.startswith((WARNING, ANSWER))][-CHECK_LINES:]
            if any("Read-only file system" in line for line in lines):
                lines.append(WRITABLE)
            lines += load_advice(out + error) or other_python(os.path.join(self._revisions.next, RELEASE))
            raise UnitError(
                "The application failed to start with the new settings. The running services were not changed.\n" + "\n".join(lines)
            )
        return answer_in(out).get("celery-platform")

    def check_and_record(self) -> None:
        """Check the wanted revision, record the result for a new release, and prune, so that failed builds do not accumulate.

        Raises:
            UnitError: if the check fails.
        """
        history = self._revisions.load_history()
        wanted = history.name_at(os.path.join(self._revisions.next, RELEASE))
        name = wanted if self._revisions.new_release() else ""
        try:
            self.check()
        except UnitError:
            history.set_outcome(name, FAILED_CHECK)
            raise
        else:
            if name and history.records[name].outcome == FAILED_CHECK:
                history.set_outcome(name, "")
        finally:
            commit = self._module.params["commit"]
            recorded = history.records[wanted].commit if wanted else ""
            # The files of an existing release may have been committed since it was built. A recovery can rebuild only a clean commit.
            is_uncommitted = not recorded or recorded.endswith("-dirty")
            if wanted and commit and is_uncommitted:
                history.records[wanted].commit = commit
            self._revisions.prune_releases(history)
