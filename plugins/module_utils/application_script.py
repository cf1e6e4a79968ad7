"""Run Python code in a deployed release, with its user, settings and sandbox."""

from __future__ import annotations

import json
from typing import Any

from ansible.module_utils.basic import AnsibleModule

#: Seconds that the code may take, including the import of the application.
TIMEOUT = 300
#: Prints the registered tasks, the compression codecs and the result backend.
#: The application cannot choose its own Redis, so only other backends are named, without their login and options.
DESCRIBE = """
import json, re
from kombu import compression
try:
    from celery_platform._bootstrap.preload import load_tasks
except ImportError:  # A rollback to an earlier release.
    from celery_platform.application import load_tasks
from celery_platform.worker import app
load_tasks(app)
codecs = {app.conf.task_compression, *(getattr(task, "compression", None) for task in app.tasks.values())}
backend = str(app.conf.result_backend or "")
print("\\n" + json.dumps({"celery-platform": {
    "tasks": sorted(app.tasks),
    "codecs": sorted({compression._aliases.get(name, name) for name in codecs if name}),
    "backend": "" if backend.startswith(("redis", "sentinel")) else re.sub("//.*@", "//", backend).partition("?")[0],
}}))
"""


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
