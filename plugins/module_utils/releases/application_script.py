"""Query a deployed release, with its user, settings and sandbox."""

from __future__ import annotations

import inspect
import json
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host.text import printable
from ..upgrades import release_probe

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
    """Run `release_probe` with these arguments in the revision `current` or `next`, and return its answer.

    Raises:
        ScriptError: if it fails, or gives no answer within `timeout` seconds. 0 means no limit.
    """
    return run_script(module, application, revision, inspect.getsource(release_probe), *arguments, timeout=timeout, stdin=stdin)


def run_script(
    module: AnsibleModule, application: str, revision: str, script: str, *arguments: str, timeout: int = TIMEOUT, stdin: str = ""
) -> Any:
    """Run Python source in a revision, and return the value that it prints as `{"celery-platform": value}`. See `query_release`."""
    command = ["timeout", str(timeout), "celery-exec", "--application", application, "python", "-c", script, *arguments]
    code, out, errors = module.run_command(command, data=stdin, environ_update={"CELERY_REVISION": revision}, expand_user_and_vars=False)
    if code == 0 and (answer := answer_in(out)):
        return answer["celery-platform"]
    last = (errors.strip().splitlines() or [f"exit status {code}"])[-1]
    raise ScriptError(printable(last, 300, replacement=""))
