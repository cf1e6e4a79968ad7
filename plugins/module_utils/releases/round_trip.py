"""Run `celery-platform round-trip` after a switch, and read its result."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from .application_script import ANSWER, answer_in
from .revision_check import CHECK_LINES, CHECK_TIME, WARNING

#: Seconds to wait before each further attempt of a test task that found the broker unreachable, as it is during a failover.
RETRY_DELAYS = (5, 10)
#: The exit status of `timeout` when it has ended a command.
TIMED_OUT = 124
#: The options that compare a release's runs with earlier runs.
COMPARISON = ("--compare=", "--watch=")


@dataclass(frozen=True)
class RoundTrip:
    """The result of the test."""

    status: int
    #: The last lines that it printed.
    output: str
    warnings: list[str]
    #: The node names of the workers that failed the test.
    silent: list[str]
    #: The tasks that the release breaks (celery_platform/_observability/regressions.py).
    broken: list[dict[str, Any]]
    #: The figures with which a restored release is compared (celery_platform/_observability/restored_release.py).
    evidence: dict[str, Any]


def without(options: tuple[str, ...], command: Sequence[str]) -> list[str]:
    """Return a command without the words that begin with one of the options."""
    return [word for word in command if not word.startswith(options)]


def run_round_trip(module: AnsibleModule, command: list[str]) -> RoundTrip:
    """Run the command, and repeat it while the broker is unreachable."""
    code, out, error = _run(module, command)
    answer = answer_in(out).get("celery-platform", {"silent": [], "broken": []})
    lines = [line for line in f"{out}\n{error}".splitlines() if line and not line.startswith(ANSWER)]
    warnings = [line.removeprefix(WARNING) for line in error.splitlines() if line.startswith(WARNING)]
    return RoundTrip(code, "\n".join(lines[-CHECK_LINES:]), warnings, answer["silent"], answer["broken"], answer.get("evidence", {}))


def _run(module: AnsibleModule, command: list[str]) -> tuple[int, str, str]:
    seconds = CHECK_TIME + sum(int(word.removeprefix("--watch=")) for word in command if word.startswith("--watch="))
    for delay in (*RETRY_DELAYS, None):
        code, out, error = module.run_command(["timeout", str(seconds), *command])
        if code != os.EX_UNAVAILABLE or delay is None:
            break
        time.sleep(delay)
    return code, out, error
