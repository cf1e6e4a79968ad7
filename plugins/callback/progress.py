"""Callback plugin `progress`: a line for each part of a run, with its time and changes, instead of one for each task.

`celery-stack` selects it; ansible-playbook by itself prints what it always prints.
"""

from __future__ import annotations

DOCUMENTATION = r"""
name: progress
author: Celery Platform
type: stdout
short_description: Print one line per play, and failures and warnings in full
description:
  - On a terminal, the current task is shown in place. The default Ansible output goes to the log file (C(ANSIBLE_LOG_PATH)).
  - With C(-v), C(--check) or C(--diff), the default output is also printed to the screen.
extends_documentation_fragment: [default_callback, result_format_callback]
options:
  parts:
    description: Whether to print a line for each play. If false, only failures and the output of the plays are printed.
    type: bool
    default: true
    env: [{name: CELERY_PLATFORM_PARTS}]
  preview:
    description: Whether C(--check) leaves the output as short as that of a real run. C(celery-stack) sets it.
    type: bool
    default: false
    env: [{name: CELERY_STACK_PREVIEW}]
  summary:
    description: When to print one JSON document at the end. Unless it is V(never), nothing else is printed. C(celery-stack) sets it.
    type: str
    choices: [never, failure, always]
    default: never
    env: [{name: CELERY_STACK_SUMMARY}]
"""

EXAMPLES = r"""
# In ansible.cfg:
# [defaults]
# stdout_callback = celery_platform.stack.progress
"""

import json
import os
import re
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from ansible import constants as C
from ansible import context
from ansible.plugins.callback.default import CallbackModule as Default
from ansible.utils.color import ANSIBLE_COLOR
from ansible_collections.celery_platform.stack.plugins.module_utils.host.text import duration, printable
from ansible_collections.celery_platform.stack.plugins.plugin_utils.commands import localized
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import outcome, outcome_text, recording, run_state

#: Columns of a part's name.
NAME_WIDTH = 52
#: Seconds below which a part that changed nothing has no line.
SHORTEST_PART = 1
#: Priority (syslog's, negated) that Ansible gives to its errors and warnings.
ERROR = -1
WARNING = -2
#: Priority with which an action prints the output of an operation while it runs.
OUTPUT = -3
#: What a terminal takes for a colour.
COLORS = re.compile(r"\x1b\[[0-9;]*m")
#: Keys of a result that say what went wrong, besides `msg`.
DETAILS = ("stderr", "stdout", "module_stderr", "module_stdout", "reason")


def failure_text(result: dict[str, Any]) -> str:
    """Return what a failed result says in full; of one under no_log only that it says nothing."""
    if "censored" in result:
        return str(result["censored"])
    failed = [item for item in result.get("results") or [] if item.get("failed")]
    if failed:
        texts = [f"{item.get('_ansible_item_label', item.get('item', ''))}: {failure_text(item)}" for item in failed]
        return "\n".join(texts)
    texts = [str(result["msg"]).strip()] if result.get("msg") else []
    for key in DETAILS:
        text = str(result.get(key) or "").strip()
        if text and not any(text in other for other in texts):
            texts.append(text)
    return "\n".join(texts) or "no message"


def task_name(task: Any) -> str:
    """Return the name of a task, with its role's short name."""
    return task.get_name().strip().removeprefix("celery_platform.stack.")


def indented(text: str) -> str:
    """Return a text with each line indented."""
    return "\n".join(f"    {line}".rstrip() for line in text.splitlines())


class CallbackModule(Default):
    """Prints a line for each play. What the default callback prints is only logged."""

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "stdout"
    CALLBACK_NAME = "progress"

    def __init__(self) -> None:
        super().__init__()
        self._print = self._display.display
        self._pid = os.getpid()
        self._live = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
        self._plain = False
        self._quiet = False
        self._shown = False
        self._failed = self._part_failed = False
        self._part = ""
        self._started = time.monotonic()
        self._changed = 0
        self._did_something = False
        self._summary: dict[str, list[Any]] | None = None

    def v2_playbook_on_start(self, playbook: Any) -> None:
        """Choose between parts and what Ansible prints by itself."""
        checks = context.CLIARGS.get("check") and not self.get_option("preview")
        self._plain = bool(self._display.verbosity or checks or context.CLIARGS.get("diff"))
        if self.get_option("summary") != "never":
            self._summary, self._plain, self._live = {"messages": [], "failures": []}, False, False
        if not self._plain:
            # All that Ansible prints comes by this method of the one Display, warnings of other processes, too.
            self._display.display = self._filter
        super().v2_playbook_on_start(playbook)

    def _filter(self, msg: str, *args: Any, **options: Any) -> None:
        """Let warnings and errors through to the screen, and all else to the log only."""
        level = options.get("caplevel")
        wanted = level in (WARNING, OUTPUT) or (level == ERROR and not self._quiet)
        if wanted:
            self._clear()
        self._print(msg, *args, **options | ({} if wanted else {"log_only": True}))
        if level == OUTPUT:
            sys.stdout.flush()

    @contextmanager
    def _only_logged(self) -> Iterator[None]:
        """Log what the default callback says of a result that is shown in another form."""
        self._quiet = True
        try:
            yield
        finally:
            self._quiet = False

    def _say(self, text: str, color: str | None = None, stderr: bool = False) -> None:
        self._clear()
        self._print(text if self._live and ANSIBLE_COLOR else COLORS.sub("", text), color=color, screen_only=True, stderr=stderr)
        sys.stdout.flush()

    def _clear(self) -> None:
        # A task's forked process has no terminal. Its messages pass through `_filter` again in the main process.
        if self._shown and os.getpid() == self._pid:
            sys.stdout.write("\r\x1b[K")
            sys.stdout.flush()
            self._shown = False

    def _show_running(self, task: str) -> None:
        """Show in place which task runs."""
        if self._live and not self._plain:
            width = shutil.get_terminal_size().columns - 1
            text = f"{self._part} · {task}" if self._part else task
            text = printable(text, replacement=" ")
            sys.stdout.write("\r\x1b[K" + (text if len(text) <= width else text[: width - 1] + "…"))
            sys.stdout.flush()
            self._shown = True

    # --- Parts ---

    def v2_playbook_on_play_start(self, play: Any) -> None:
        """End the part before, and begin one; the batches of a play are one part."""
        super().v2_playbook_on_play_start(play)
        if play.get_name().strip() != self._part:
            self._end_part()
            self._part = play.get_name().strip()

    def _end_part(self) -> None:
        seconds = time.monotonic() - self._started
        worth_a_line = self._did_something and (self._changed or self._part_failed or seconds >= SHORTEST_PART)
        if self._part and worth_a_line and not self._plain and self.get_option("parts") and not self._summary:
            changes = f"   {self._changed} changed" if self._changed else ""
            text = f"{self._part:<{NAME_WIDTH}} {duration(seconds):>12}{changes}"
            self._say(f"{text}   failed" if self._part_failed else text, C.COLOR_ERROR if self._part_failed else None)
        self._clear()
        self._started, self._changed, self._did_something = time.monotonic(), 0, False
        self._part_failed = False

    def v2_playbook_on_stats(self, stats: Any) -> None:
        """End the last part; where something failed, name the log."""
        self._end_part()
        super().v2_playbook_on_stats(stats)
        if self._summary:
            if (lost_data := run_state.read(run_state.LOST_DATA)) and not context.CLIARGS.get("check"):
                self._failed = True
                self._summary["failures"].append({"host": "", "task": "Check that the brokers have kept their data", "message": lost_data})
            hosts = {host: stats.summarize(host) for host in sorted(stats.processed)}
            deploy = outcome.take(stats, recording.is_dry())
            if self._failed or self.get_option("summary") == "always":
                verdict = {"succeeded": not self._failed, "changed": any(counts["changed"] for counts in hosts.values())}
                plan = deploy.as_json() | {"summary": outcome_text.text(deploy)} if deploy else {}
                self._say(json.dumps(verdict | self._summary | {"hosts": hosts} | plan, indent=2))
        elif self._failed and not self._plain and C.DEFAULT_LOG_PATH:
            self._say(f"\nFull Ansible log: {os.path.relpath(C.DEFAULT_LOG_PATH)}")

    # --- Tasks ---

    def v2_playbook_on_task_start(self, task: Any, is_conditional: bool) -> None:
        """Show which task runs."""
        super().v2_playbook_on_task_start(task, is_conditional)
        self._show_running(task_name(task))

    def v2_playbook_on_handler_task_start(self, task: Any) -> None:
        """Show which handler runs."""
        super().v2_playbook_on_handler_task_start(task)
        self._show_running(task_name(task))

    def v2_runner_on_ok(self, result: Any) -> None:
        """Count changes, and show what a `debug` task says."""
        said = result.result.get("msg") if result.task.action in ("debug", "ansible.builtin.debug", "ansible.legacy.debug") else None
        super().v2_runner_on_ok(result)
        self._did_something = True
        self._changed += bool(result.result.get("changed"))
        if said is not None and not self._plain:
            is_lines = isinstance(said, list) and all(isinstance(line, str) for line in said)
            (self._summary["messages"].append if self._summary else self._say)("\n".join(said) if is_lines else str(said))

    def v2_runner_on_failed(self, result: Any, ignore_errors: bool = False) -> None:
        """Show host, task and message of a failure, unless it is ignored or a rescue deals with it."""
        text = failure_text(dict(result.result))
        with self._only_logged():
            super().v2_runner_on_failed(result, ignore_errors)
        if not ignore_errors and not _is_rescued(result.task):
            self._report(result, "failed", text)

    def v2_runner_item_on_failed(self, result: Any) -> None:
        """Log a failed item; it is shown with its task."""
        with self._only_logged():
            super().v2_runner_item_on_failed(result)

    def v2_runner_on_unreachable(self, result: Any) -> None:
        """Show a host that does not answer."""
        text = failure_text(dict(result.result))
        with self._only_logged():
            super().v2_runner_on_unreachable(result)
        if not result.task.ignore_unreachable:
            self._report(result, "unreachable", text)

    def _report(self, result: Any, what: str, text: str) -> None:
        self._failed = self._part_failed = self._did_something = True
        text = localized(text)
        if self._summary:
            self._summary["failures"].append({"host": result.host.get_name(), "task": task_name(result.task), "message": text})
        if not self._plain:
            name = task_name(result.task)
            self._say(f"\n{result.host.get_name()}: {what}: {name}\n{indented(text)}\n", C.COLOR_ERROR, stderr=True)


def _is_rescued(task: Any) -> bool:
    """Whether a block around the task has a rescue."""
    step, block = task, task._parent
    while block is not None:
        rescue = getattr(block, "rescue", None)
        # A rescue does not catch the failures of its own tasks.
        if rescue and step._uuid not in {other._uuid for other in (*rescue, *block.always)}:
            return True
        step, block = block, block._parent
    return False
