"""Logs a printed line as one record, in the task that printed it. Celery logs each part, so `print("sent", 3)` becomes three records."""

from __future__ import annotations

import logging
import sys
import threading

from celery import Celery, signals
from celery.app.log import Logging
from celery.utils import log
from kombu.utils.encoding import safe_str

from celery_platform._compat import extensions

#: Characters after which a line without a newline is logged.
MAX_PARTIAL_LINE = 10_000

_thread = threading.local()


def install(app: Celery) -> None:
    """Buffer the redirected standard output and standard error of an application's services by line."""
    extensions.extend_logging(app, _LineBufferedLogging)
    signals.task_postrun.connect(_flush_all, weak=False)


def _partial_lines() -> dict[LoggingProxy, str]:
    lines: dict[LoggingProxy, str] = vars(_thread).setdefault("lines", {})
    return lines


def _flush_all(**_: object) -> None:
    for proxy in list(_partial_lines()):
        proxy.flush()


class LoggingProxy(log.LoggingProxy):
    """A file-like object that logs complete lines. It has the name of the class that applications expect in `sys.stdout`."""

    def write(self, data: str | bytes) -> int:
        """Log the complete lines, keep the rest, and return the number of characters."""
        if not data or self.closed:
            return 0
        text = safe_str(data)
        lines, end, rest = (_partial_lines().pop(self, "") + text).rpartition("\n")
        if end:
            super().write(lines)
        if rest:
            _partial_lines()[self] = rest
        if len(rest) > MAX_PARTIAL_LINE:
            self.flush()
        return len(text)

    def flush(self) -> None:
        """Log this thread's incomplete line."""
        if text := _partial_lines().pop(self, ""):
            super().write(text)


class _LineBufferedLogging(Logging):
    def redirect_stdouts_to_logger(
        self, logger: logging.Logger, loglevel: int | str | None = None, stdout: bool = True, stderr: bool = True
    ) -> LoggingProxy:
        proxy = LoggingProxy(logger, loglevel)
        if stdout:
            sys.stdout = proxy
        if stderr:
            sys.stderr = proxy
        return proxy
