"""Query a deployed release, with its user, settings and sandbox."""

from __future__ import annotations

import json
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host.text import printable
from ..upgrades import runtime_versions

#: Seconds that a query may take, including the import of the application.
TIMEOUT = 300
#: The beginning of the line that holds an answer.
ANSWER = '{"celery-platform": '


class ScriptError(Exception):
    """The query failed. The text is the last line that it printed."""


def answer_in(output: str) -> dict[str, Any]:
    """Return the last `{"celery-platform": value}` among the application's own output; {} if there is none."""
    return next((json.loads(line) for line in reversed(output.splitlines()) if line.startswith(ANSWER)), {})


def query_release(module: AnsibleModule, application: str, revision: str, *arguments: str, timeout: int = TIMEOUT, stdin: str = "") -> Any:
    """Run `celery-platform` with these arguments in the revision `current` or `next`, and return its answer.

    Raises:
        ScriptError: if it fails, or gives no answer within `timeout` seconds. 0 means no limit.
    """
    command = ["timeout", str(timeout), "celery-exec", "--application", application, "celery-platform", *arguments]
    code, out, errors = module.run_command(command, data=stdin, environ_update={"CELERY_REVISION": revision}, expand_user_and_vars=False)
    if code == 0 and (answer := answer_in(out)):
        return answer["celery-platform"]
    last = (errors.strip().splitlines() or [f"exit status {code}"])[-1]
    raise ScriptError(printable(last, 300, replacement=""))


def describe(module: AnsibleModule, application: str, revision: str, subject: str, *names: str, timeout: int = TIMEOUT) -> Any:
    """Return the answer of `celery-platform describe`. Raises as `query_release` does."""
    return query_release(module, application, revision, "describe", subject, "--", *names, timeout=timeout)


def runtime_is_before(module: AnsibleModule, application: str, revision: str, version: runtime_versions.Version) -> bool:
    """Return whether a revision's runtime package is known to be older than `version`. For `next`, reload systemd first."""
    command = ["timeout", str(TIMEOUT), "celery-exec", "--application", application, *runtime_versions.COMMAND]
    environment = {"CELERY_REVISION": revision, "CELERY_RELOADED": "yes"}
    code, out, _ = module.run_command(command, environ_update=environment, expand_user_and_vars=False)
    return runtime_versions.is_before(version, code, out)
