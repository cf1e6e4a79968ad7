"""The functions that an operation can call on a host. Their arguments and results are JSON."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

from ..host import deployment_record
from ..host.audit_log import Store
from . import commands, journal, task_runs

PACKAGE_STATUS = "/var/lib/dpkg/status"

FUNCTIONS: dict[str, Callable[..., dict[str, Any]]] = {
    "identity": deployment_record.answer,
    "history": lambda directory, count: {"runs": Store(directory).history(count)},
    "packages": lambda: {"changed": os.stat(PACKAGE_STATUS).st_mtime_ns if os.path.exists(PACKAGE_STATUS) else 0},
    "run": commands.run,
    "pipe": commands.pipe,
    "journal": journal.read,
    "follow": journal.follow,
    "runs": task_runs.summarize,
}
