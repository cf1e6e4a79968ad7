"""DOCSTRING."""

from __future__ import annotations

import contextlib
import fcntl
import logging
import os
import sys
from logging.handlers import WatchedFileHandler
from pathlib import Path
from typing import Any

from celery_platform._observability.logs.formatters import JsonFormatter, TextFormatter
from celery_platform._observability.logs.records import Record, report_logging_error

#: Bytes at which a log file is set aside.
MAX_FILE_SIZE = 100 * 1024 * 1024


class _Handler(logging.Handler):
    """Tells shortly that a line could not be written; Python would print its unmasked arguments."""

    def format(self, record: logging.LogRecord) -> str:
        text = super().format(record)
        # An application's format can show attributes that the record itself does not mask.
        return text if isinstance(self.formatter, TextFormatter | JsonFormatter) else Record.mask(text)

    def handleError(self, record: logging.LogRecord) -> None:
        error = sys.exception()
        with contextlib.suppress(OSError, RuntimeError, ValueError):
            # sys.stderr leads back into this very log by now.
            print(f"celery_platform: cannot write a record from logger {record.name}: {type(error).__name__}", file=sys.__stderr__)


class Journal(_Handler, logging.StreamHandler[Any]):
    """Writes to the standard error that systemd gave the service."""

    def __init__(self) -> None:
        super().__init__(sys.__stderr__)


class File(_Handler, WatchedFileHandler):
    """Writes to Celery's file, and opens it again once logrotate has replaced it.

    logrotate runs once a day: a file that is too large by then is set aside here (`critical.earlier.log`), and with it
    the one that was set aside before is gone.
    """

    #: Whether it cannot be set aside: it is mounted by itself, say, or its folder is not the service's.
    _stays = False

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record; where the file cannot be opened again, WatchedFileHandler would raise that in the task."""
        try:
            super().emit(record)
            if self.stream and os.fstat(self.stream.fileno()).st_size > MAX_FILE_SIZE and not self._stays:
                self._set_aside(self.stream.fileno())
        except OSError:
            self.handleError(record)

    def _set_aside(self, file: int) -> None:
        try:
            # A lock of the process: its children share the open file.
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            # Another process is doing so.
            return
        path = Path(self.baseFilename)
        try:
            # Otherwise another process has done so.
            if path.exists() and os.path.samestat(path.stat(), os.fstat(file)):
                path.replace(path.with_name(f"{path.stem}.earlier{path.suffix}"))
        except OSError as error:
            self._stays = True
            report_logging_error("log file rotation", __name__, error)
        finally:
            fcntl.lockf(file, fcntl.LOCK_UN)
        self.reopenIfNeeded()
