"""Run Python code in a deployed release, with its user, settings and sandbox."""

from __future__ import annotations

import json
from typing import Any

from ansible.module_utils.basic import AnsibleModule

#: Seconds that the code may take, including the import of the application.
TIMEOUT = 300
#: Prints the registered tasks, the compression codecs, the accepted content types, the Redis priority lists that workers read,
#: whether they honour pauses, and the result backend.
#: The application cannot choose its own Redis, so only other backends are named, without their login and options.
DESCRIBE = """
import json, re
from kombu import compression, serialization
try:
    from celery_platform._bootstrap.preload import load_tasks
    from celery_platform._brokers.redis.priorities import PRIORITIES
    pauses = True
except ImportError:  # A release with version 0.2.0 of the runtime package.
    from celery_platform.application import load_tasks
    PRIORITIES, pauses = (0, 3, 6, 9), False
from celery_platform.worker import app
load_tasks(app)
codecs = {app.conf.task_compression, *(getattr(task, "compression", None) for task in app.tasks.values())}
backend = str(app.conf.result_backend or "")
print("\\n" + json.dumps({"celery-platform": {
    "tasks": sorted(app.tasks),
    "codecs": sorted({compression._aliases.get(name, name) for name in codecs if name}),
    "content_types": sorted(serialization.prepare_accept_content(app.conf.accept_content)),
    "priorities": list(PRIORITIES),
    "pauses": pauses,
    "backend": "" if backend.startswith(("redis", "sentinel")) else re.sub("//.*@", "//", backend).partition("?")[0],
}}))
"""
#: Prints the paused queues. It does not import the application, so that a broken release can be rolled back.
PAUSED_QUEUES = """
import json
from celery import Celery
try:
    from celery_platform._bootstrap.configuration import celery_config
    from celery_platform._operations.pausing import current_pauses
    from celery_platform.settings import load_settings
except ImportError:  # Version 0.2.0 ignores pauses already.
    paused = []
else:
    app, settings = Celery(), load_settings()
    app.conf.update(celery_config(settings))
    paused = sorted(current_pauses(app, settings))
print("\\n" + json.dumps({"celery-platform": paused}))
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
