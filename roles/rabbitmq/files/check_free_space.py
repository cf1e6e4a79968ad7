"""Refuse to start RabbitMQ without enough disk space to recover its queues.

A starting node copies its write-ahead logs to the queues' segments. Ra before 3.0.2 deletes a log even if the last write failed.

Usage: check_free_space.py DATA_DIRECTORY
"""

from __future__ import annotations

import os
import shutil
import sys
from contextlib import suppress
from pathlib import Path

MB = 1024**2
#: For the segments' indexes and the node's metadata.
MARGIN_MB = 32


def main(directory: Path) -> None:
    """Exit with a message if a directory's write-ahead logs do not fit on their file system a second time."""
    logs = {}
    # The check also precedes a restart, while the running node deletes files and directories.
    for log in (Path(parent, name) for parent, _, names in os.walk(directory) for name in names if name.endswith(".wal")):
        with suppress(FileNotFoundError):
            logs[log] = log.stat().st_size
    needed = sum(logs.values()) // MB + MARGIN_MB
    for folder in sorted({log.parent for log in logs}):
        free = shutil.disk_usage(folder).free // MB
        if free < needed:
            sys.exit(f"RabbitMQ needs {needed} MB free in {folder} to start safely, but has {free} MB. See the runbook HostDiskFull.")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
