"""Sends the log to both the journal and Celery's log file, once each, however the application configures logging.

The handlers that Celery creates are replaced after the application's signal receivers have run, so the receivers see what they would see
on plain Celery. The application's own handlers are never touched. Where they take the place of Celery's (`setup_logging`,
`worker_hijack_root_logger = False`, a logger that does not propagate), records are also copied to the file. The copy needs no handler on a
logger, which would disable `logging.basicConfig`, and which a later `dictConfig` would remove.
"""

from __future__ import annotations

import functools
import inspect
import logging
import os
import sys
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from celery import Celery
from celery.app.log import Logging, TaskFormatter
from celery.utils.log import ColorFormatter, mlevel
from celery.utils.nodenames import node_format

from celery_platform._compat import extensions
from celery_platform._compat.conf import is_set
from celery_platform._core import patches, sd_notify
from celery_platform._core.masking import masker
from celery_platform._observability.logs import formatters
from celery_platform._observability.logs.handlers import File, Journal
from celery_platform.settings import Settings

TASK_LOGGER = "celery.task"
CONSOLE = "<console>"
#: The destinations to which the current record has been written so far: CONSOLE and file paths.
_written: ContextVar[set[str] | None] = ContextVar("written", default=None)
#: Set by `install`. Logging is process-wide.
_destinations: Destinations


class _Journal(Journal):
    def emit(self, record: logging.LogRecord) -> None:
        # Standard output and standard error both lead to the journal.
        if CONSOLE not in (_written.get() or ()):
            super().emit(record)


class _File(File):
    def emit(self, record: logging.LogRecord) -> None:
        if self.baseFilename not in (_written.get() or ()):
            super().emit(record)


def _file(path: str, delay: bool = False) -> _File:
    return _File(path, encoding="utf-8", errors="backslashreplace", delay=delay)


def _chain(logger: logging.Logger | None) -> Iterator[logging.Logger]:
    while logger:
        yield logger
        logger = logger.parent if logger.propagate else None


def _application_opened(path: str) -> bool:
    """Return whether the application has a handler for a file. It may belong to a queue listener rather than to a logger."""
    handlers = [reference() for reference in vars(logging)["_handlerList"]]
    return any(
        getattr(handler, "baseFilename", None) == path and not isinstance(handler, File) and not getattr(handler, "_closed", False)
        for handler in handlers
    )


class Destinations:
    """The journal and the log file of this process."""

    def __init__(self, settings: Settings) -> None:
        self.settings, self.mask = settings, masker(settings)
        #: The handlers that Celery has just created, each with its logger and its original formatter.
        self.created: list[tuple[logging.Logger, logging.Handler, logging.Formatter | None]] = []
        #: The handlers that copy records to the file, by whether the record is a task logger's.
        self.copies: dict[bool, File] = {}
        self.level = logging.NOTSET

    def formatter(self, app: Celery, *, for_tasks: bool, for_journal: bool = False) -> logging.Formatter:
        """Return the formatter for the inventory's `log_format`, or else the application's format, or else the default."""
        prefix = "worker_task_log" if for_tasks else "worker_log"
        # Older versions of Celery have no date formats.
        datefmt = getattr(app.log, "task_datefmt" if for_tasks else "datefmt", None)
        if "log_format" not in self.settings.given and (datefmt or is_set(app, f"{prefix}_format")):
            formatter: logging.Formatter = (TaskFormatter if for_tasks else ColorFormatter)(app.conf[f"{prefix}_format"], use_color=False)
            formatter.datefmt = datefmt
            return formatter
        if self.settings.log_format == "json":
            return formatters.JsonFormatter(self.mask)
        return formatters.TextFormatter(self.mask, with_time=not (for_journal and sd_notify.stderr_is_journal()))

    def set_up(self, app: Celery, path: str | None, level: int) -> None:
        """Replace Celery's handlers, and start copying records to the file at the absolute `path`, if there is one."""
        for logger, old, original in self.created:
            if old in logger.handlers and (path or getattr(old, "stream", None) is sys.__stderr__):
                self._replace(app, logger, old, original, path)
        self.created.clear()
        self.level, self.copies = level, {}
        if path and not _application_opened(path):
            for for_tasks in (False, True):
                self.copies[for_tasks] = _file(path, delay=True)
                self.copies[for_tasks].setFormatter(self.formatter(app, for_tasks=for_tasks))

    def _replace(
        self, app: Celery, logger: logging.Logger, old: logging.Handler, original: logging.Formatter | None, path: str | None
    ) -> None:
        logger.removeHandler(old)
        old.close()
        is_default = old.formatter is original and type(original) in (ColorFormatter, TaskFormatter)
        overridden = "log_format" in self.settings.given and isinstance(old.formatter, ColorFormatter)
        chosen = None if is_default or overridden else old.formatter
        handlers: list[logging.Handler] = [_Journal(), *([_file(path)] if path else [])]
        for handler in handlers:
            for_journal = isinstance(handler, _Journal)
            handler.setFormatter(chosen or self.formatter(app, for_tasks=logger.name == TASK_LOGGER, for_journal=for_journal))
            handler.setLevel(old.level)
            handler.filters = list(old.filters)
            logger.addHandler(handler)

    def copy(self, logger: logging.Logger, record: logging.LogRecord, written: set[str]) -> None:
        """Write a record to the file if it belongs there, and no handler was responsible for that."""
        if not self.copies or self.copies[False].baseFilename in written:
            return
        chain = list(_chain(logger))
        handlers = [handler for link in chain for handler in link.handlers if not isinstance(handler, logging.NullHandler)]
        if any(isinstance(handler, File) for handler in handlers):
            # Its level or its filters have rejected the record.
            return
        # Other loggers that do not propagate are silenced, or have a destination of their own, such as an audit log.
        belongs = chain[-1] is logging.root or (handlers and chain[-1].name.partition(".")[0] == "celery")
        if CONSOLE in written or (belongs and record.levelno >= self.level):
            self.copies[any(link.name == TASK_LOGGER for link in chain)].handle(record)


class _SharedLogging(Logging):
    """Hands Celery's handlers to `Destinations`. No signal follows `setup_logging`."""

    def setup_handlers(self, logger: logging.Logger, *args: object, **kwargs: object) -> Any:
        before = list(logger.handlers)
        result = super().setup_handlers(logger, *args, **kwargs)
        _destinations.created += [(logger, handler, handler.formatter) for handler in logger.handlers if handler not in before]
        return result

    def setup_logging_subsystem(self, *args: object, **kwargs: object) -> Any:
        set_up = super().setup_logging_subsystem
        if self.already_setup:
            return set_up(*args, **kwargs)
        call = inspect.signature(set_up).bind(*args, **kwargs)
        if "log_level" in _destinations.settings.given:
            # In place of --loglevel, so that signal receivers get the effective level.
            call.arguments["loglevel"] = _destinations.settings.log_level
        receivers = set_up(*call.args, **call.kwargs)
        logfile, hostname = call.arguments.get("logfile"), call.arguments.get("hostname")
        path = None
        if logfile and not hasattr(logfile, "write"):
            path = os.path.abspath(node_format(logfile, hostname) if hostname else logfile)
        _destinations.set_up(self.app, path, mlevel(call.arguments.get("loglevel") or self.loglevel))
        return receivers


def _noting_destination(emit: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(emit)
    def emit_and_note(self: logging.StreamHandler[Any], record: logging.LogRecord) -> None:
        emit(self, record)
        if (written := _written.get()) is not None:
            is_console = self.stream is sys.__stderr__ or self.stream is sys.__stdout__
            written.add(CONSOLE if is_console else getattr(self, "baseFilename", ""))

    return emit_and_note


def _copying_to_file(call_handlers: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(call_handlers)
    def call_and_copy(self: logging.Logger, record: logging.LogRecord) -> None:
        written: set[str] = set()
        token = _written.set(written)
        try:
            call_handlers(self, record)
            _destinations.copy(self, record, written)
        finally:
            _written.reset(token)

    return call_and_copy


def install(app: Celery, settings: Settings) -> None:
    """Set up the journal and the log file when Celery sets up logging. The level is Celery's unless the settings name one."""
    global _destinations
    _destinations = Destinations(settings)
    extensions.extend_logging(app, _SharedLogging)
    patches.CALL_HANDLERS.apply(_copying_to_file)
    patches.STREAM_EMIT.apply(_noting_destination)
