"""Checks whether an application has deleted log lines before their time."""

from __future__ import annotations

import time
from pathlib import Path

from .expected import Outcome
from .findings import Finding

#: The runtime package writes this file (_observability/logs/rotation.py). Its modification time is that of the last deleted line.
DELETION_MARKER = "all.log-deleted"


def check(host: str, top: str = "/var/log/celery") -> Outcome:
    """Report each application whose oldest logs were deleted, until those logs would have expired."""
    outcome = Outcome()
    for marker in sorted(Path(top).glob(f"*/{DELETION_MARKER}")):
        application = marker.parent.name
        until = time.strftime("%Y-%m-%d %H:%M", time.gmtime(marker.lstat().st_mtime))
        text = f"the logs of {application} on {host} up to {until} UTC were deleted, because the disk was nearly full"
        outcome.findings.append(Finding("LogsDeleted", host, text, application))
    return outcome
