"""Callback plugin that stops a run without the deploy lock, and reports the run's outcome. `run_lock` makes Ansible load it."""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import Any

from ansible import constants, context
from ansible.plugins.callback import CallbackBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.internals.scope import is_own_file
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import effects, outcome, outcome_text, recording, run_state

#: ansible-playbook's exit status for failed hosts.
FAILED = 2
#: The exit status of a run that has done all its work, but has found lost data. Ansible does not use it.
DATA_LOST = 10
#: The verbosity level at which the callback `progress` shows a text.
OUTPUT = -3
#: The stdout callbacks whose output is for people. With any other callback, the plan goes to standard error.
READABLE = ("default", "progress", "minimal", "debug", "yaml", "unixy", "dense")


class CallbackModule(CallbackBase):
    """Prints problems with the lock, a deploy's plan or summary, and the texts of the action `_closing_note`."""

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "celery_platform_lock"
    CALLBACK_NEEDS_ENABLED = False

    _only_checks = False
    _is_own_play = False
    _is_first_task = True

    def v2_playbook_on_start(self, playbook: Any) -> None:
        """Forget the outcome of the previous playbook."""
        run_state.write(run_state.FAILURE_NOTE)
        run_state.write(run_state.WATCHED)
        run_state.write(run_state.OUTCOME)

    def v2_playbook_on_play_start(self, play: Any) -> None:
        """Note whether the play can change a host."""
        file = Path(play.get_path().rpartition(":")[0]).resolve()
        self._only_checks, self._is_own_play = file in run_state.CHECKS, is_own_file(file)

    def v2_playbook_on_task_start(self, task: Any, is_conditional: bool) -> None:
        """Exit if the run was refused on any host, has lost the lock, or starts in the middle of the collection's plays."""
        if self._is_first_task and self._is_own_play and context.CLIARGS.get("start_at_task"):
            self._display.error(run_state.START_AT_TASK)
            raise SystemExit(1)
        self._is_first_task = False
        if task.action.rpartition(".")[2] == "meta" and "reset_connection" in task.args.values():
            run_state.write(run_state.RESET, str(time.monotonic_ns()))
        keepers = run_state.keepers("lock")
        for keeper in keepers:
            _await_renewal(keeper)
        run_state.show_warnings()
        if run_state.is_set(run_state.REFUSED) or run_state.is_set(run_state.LOST):
            # Raise SystemExit, because Ansible turns any other exception of a plugin into a warning.
            raise SystemExit(FAILED)
        if keepers and not self._only_checks and _is_selected(task) and not run_state.is_set(run_state.BEGUN):
            run_state.write(run_state.BEGUN)

    def v2_playbook_on_handler_task_start(self, task: Any) -> None:
        """Treat a handler like a task."""
        self.v2_playbook_on_task_start(task, False)

    def v2_runner_on_ok(self, result: Any) -> None:
        """Note a change."""
        if result.is_changed() and not run_state.is_set(run_state.CHANGED):
            run_state.write(run_state.CHANGED)
        if result.task.action == "ansible.builtin.systemd_service" and _is_own_task(result.task) and recording.counts(result.task):
            recording.note_effects(result.host.get_name(), effects.of_service_task(result.result))

    def v2_runner_on_failed(self, result: Any, ignore_errors: bool = False) -> None:
        """Treat a failure as a change."""
        run_state.write(run_state.CHANGED)

    def v2_playbook_on_stats(self, stats: Any) -> None:
        """Note the outcome, and exit with DATA_LOST if that is the only fault."""
        failed, unreachable = any(stats.failures.values()), any(stats.dark.values())
        run_state.write(run_state.OUTCOME, "failed" if failed else "incomplete" if unreachable else "succeeded")
        self._show_outcome(stats)
        note = run_state.read(run_state.FAILURE_NOTE)
        if (failed or unreachable) and note:
            self._display.error(note)
        if not (report := run_state.read(run_state.LOST_DATA)):
            return
        # Clear the text, because the callback `one_run` would print it again.
        run_state.write(run_state.LOST_DATA)
        if failed or unreachable:
            # The note of a failed recovery has its own advice.
            advice = "" if note else " Restore it after this command has succeeded."
            self._display.error(report.splitlines()[0] + advice)
            return
        sys.stdout.flush()
        self._display.display(f"\n{report}", stderr=True, caplevel=OUTPUT)
        if not context.CLIARGS.get("check"):
            raise SystemExit(DATA_LOST)

    def _show_outcome(self, stats: Any) -> None:
        if not (found := outcome.take(stats, recording.is_dry())):
            return
        is_readable = constants.DEFAULT_STDOUT_CALLBACK.rpartition(".")[2] in READABLE
        sys.stdout.flush()
        self._display.display(f"\n{outcome_text.text(found)}", stderr=not is_readable, caplevel=OUTPUT)


def _is_own_task(task: Any) -> bool:
    return is_own_file(Path(task.get_path().rpartition(":")[0]))


def _is_selected(task: Any) -> bool:
    """Return whether --tags selects a task by another tag than `always`."""
    tags = set(context.CLIARGS.get("tags") or ["all"]) - {"always"}
    return bool(tags & {"all", "tagged", "untagged", *task.tags})


def _await_renewal(keeper: Path) -> None:
    """Wait for a keeper's next attempt to renew its lease, if the last one is too long ago.

    That happens after this machine has been asleep.
    """
    while run_state.is_alive(keeper):
        if time.time() - keeper.stat().st_mtime < int(keeper.read_text()) or run_state.is_set(run_state.LOST):
            return
        time.sleep(0.1)
    run_state.lose("The process that renews the deploy lock has ended")
