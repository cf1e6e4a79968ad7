"""Run Python code in a deployed release, with its user, settings and sandbox."""

from __future__ import annotations

import json
from typing import Any

from ansible.module_utils.basic import AnsibleModule

#: Seconds that the code may take, including the import of the application.
TIMEOUT = 300


class ScriptError(Exception):
    """The code failed. The text is the last line that it printed."""


def run_script(module: AnsibleModule, application: str, revision: str, script: str, *arguments: str) -> Any:
    """Run a script in the revision `current` or `next`, and return the value that it prints as `{"celery-platform": value}`.

    The script may only use names that every released version of the runtime package has.

    Raises:
        ScriptError: if it fails.
    """
    command = ["timeout", str(TIMEOUT), "celery-exec", "--application", application, "python", "-c", script, *arguments]
    code, out, errors = module.run_command(command, environ_update={"CELERY_REVISION": revision}, expand_user_and_vars=False)
    for line in reversed(out.splitlines()) if code == 0 else ():
        if line.startswith('{"celery-platform": '):
            return json.loads(line)["celery-platform"]
    last = (errors.strip().splitlines() or [f"exit status {code}"])[-1]
    raise ScriptError("".join(character for character in last[:300] if character.isprintable()))
