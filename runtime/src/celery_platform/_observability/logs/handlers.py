"""The log handlers for the journal and the log file. `destinations.py` installs them."""

from __future__ import annotations

import contextlib
import fcntl
import logging
import os
import sys
from logging.handlers import WatchedFileHandler
from pathlib import Path
from typing import Any

from celery_platform._observability.logs import rotation
from celery_platform._observability.logs.formatters import JsonFormatter, TextFormatter
from celery_platform._observability.logs.records import Record, report_logging_error

#: The size in bytes above which a log file is rotated.
MAX_FILE_SIZE = 100 * 1024 * 1024
_MASKING_FORMATTERS = (TextFormatter, JsonFormatter)


def _size(file: int) -> int:
    """Return the size of a file that is open for appending, or 0 for a pipe. This is much cheaper than fstat()."""
    try:
        return os.lseek(file, 0, os.SEEK_END)
    except OSError:
        return 0


class _Handler(logging.Handler):
    """Masks custom formats, and reports a failed write briefly. Python's own report would print the record's unmasked arguments."""

    def format(self, record: logging.LogRecord) -> str:
        text = super().format(record)
        # An application's format can show attributes that the record itself does not mask.
        return text if isinstance(self.formatter, _MASKING_FORMATTERS) else Record.mask(text)

    def handleError(self, record: logging.LogRecord) -> None:
        error = sys.exception()
        with contextlib.suppress(OSError, RuntimeError, ValueError):
            # Celery has redirected sys.stderr to this log.
            print(f"celery_platform: cannot write a record from logger {record.name}: {type(error).__name__}", file=sys.__stderr__)


class Journal(_Handler, logging.StreamHandler[Any]):
    """Writes to the standard error that systemd gave the service."""

    def __init__(self) -> None:
        super().__init__(sys.__stderr__)


class File(_Handler, WatchedFileHandler):
    """Writes to Celery's log file, and reopens it after logrotate has replaced it.

    logrotate runs only once a day. A file that grows too large in between is rotated here.
    """

    #: Whether rotation has failed, for example because the file is a mount point or the service cannot write to its directory.
    _rotation_failed = False

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record. An error is reported, and not raised in the task."""
        try:
            self.write_text(record, self.format(record))
        except RecursionError:
            raise
        except Exception:
            self.handleError(record)

    def write_text(self, record: logging.LogRecord, text: str) -> None:
        """Append the text of a record to the file. Raises OSError, or ValueError if the application has closed the file."""
        self.reopenIfNeeded()
        if self.stream is None:
            self.stream = self._open()
        self.stream.write(text + self.terminator)
        self.stream.flush()
        if _size(self.stream.fileno()) > MAX_FILE_SIZE and not self._rotation_failed:
            self._rotate(self.stream.fileno())

    def _rotate(self, file: int) -> None:
        try:
            # lockf() locks per process. flock() would not work, because pool processes share the open file.
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            # Another process is rotating the file.
            return
        path = Path(self.baseFilename)
        try:
            # If the path leads to a different file, another process has already rotated it.
            if path.exists() and os.path.samestat(path.stat(), os.fstat(file)):
                rotation.rotate(path)
        except OSError as error:
            self._rotation_failed = True
            report_logging_error("log file rotation", "celery_platform.logs", error)
        finally:
            fcntl.lockf(file, fcntl.LOCK_UN)
        self.reopenIfNeeded()
