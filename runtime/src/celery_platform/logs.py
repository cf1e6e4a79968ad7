"""Log records, formats and handlers: with the task of each line, without secrets. log_handlers.py installs the handlers.

Every record passes through `Record`, also those of applications that set up logging themselves (the signal
`setup_logging`). What fails in logging fails nothing else.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import json
import logging
import os
import socket
import sys
import threading
import traceback
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from logging.handlers import WatchedFileHandler
from pathlib import Path
from types import MappingProxyType
from typing import Any, ClassVar, cast

from celery import Celery, signals
from celery._state import get_current_worker_task
from celery.app.task import Context
from celery.exceptions import SoftTimeLimitExceeded
from celery.utils.log import LoggingProxy
from celery.worker.consumer import consumer as celery_consumer
from kombu.utils.encoding import safe_str

from celery_platform import deprecated
from celery_platform.masking import Mask, masker
from celery_platform.queues import DELAY
from celery_platform.settings import MASK, Settings

deprecated.forward(__name__)

logger = logging.getLogger(__name__)


#: What the mappings that Celery logs call arguments and results (celery.app.trace, celery.worker.strategy).
VALUES = frozenset({"args", "kwargs", "return_value"})

#: Where Celery gives such a mapping to handlers as well, as an attribute of the record.
EXTRA = "data"

#: Celery's other messages that show arguments, and the positions of these among the message's own.
SHOWS_ARGUMENTS: dict[str, frozenset[int]] = {
    celery_consumer.UNKNOWN_FORMAT: frozenset({0}),
    celery_consumer.UNKNOWN_TASK_ERROR: frozenset({1, 2}),
    celery_consumer.INVALID_TASK_ERROR: frozenset({1}),
    celery_consumer.MESSAGE_DECODE_ERROR: frozenset({3, 4}),
    "TaskPool: Apply %s (args:%s kwargs:%s)": frozenset({1, 2}),
    "Couldn't convert ETA %r to timestamp: %r. Task: %r": frozenset({2}),
    "Failed to cancel active request %r after connection loss": frozenset({0}),
}

#: Characters of a printed line without an end that are logged at once.
LONGEST_PART = 10_000

#: Beat's list of its schedule at level DEBUG, with the arguments already in the message (celery.beat).
SCHEDULE = "Current schedule:\n"


#: Bytes at which a log file is set aside.
LARGEST_FILE = 100 * 1024 * 1024

#: Characters that terminals obey, or that end a line for some readers. Not tabs and newlines.
HARMLESS = dict.fromkeys((*range(9), *range(11, 32), *range(127, 160), 0x2028, 0x2029), "\N{REPLACEMENT CHARACTER}")

#: Attributes that any record has, and that formatters add.
STANDARD = frozenset(logging.makeLogRecord({}).__dict__) | {"message", "asctime", "taskName"}


def task_fields(name: str, request: Context) -> dict[str, Any]:
    """Return what the log tells of a run of a task: its name and id, queue, attempt (1 is the first) and origin."""
    delivery = request.delivery_info or {}
    return {
        "task_id": request.id,
        "task_name": name,
        "queue": DELAY.sub("", delivery.get("routing_key") or "") or None,
        "attempt": (request.retries or 0) + 1,
        "redelivered": bool(delivery.get("redelivered")),
        "root_id": request.root_id,
        "parent_id": request.parent_id,
    }


class Record(logging.LogRecord):
    """A record that knows its task and shows neither secrets nor, in lines of Celery's own, arguments and results.

    Handlers and filters of an application find all that Celery gave it, if with asterisks in place of values. The fields
    join the record's other attributes only when a handler asks for its message: set before, they would make
    `extra={"task_id": …}` of an application an error in its task (logging.Logger.makeRecord).
    """

    mask: ClassVar[Mask]
    show_arguments: ClassVar[bool]
    _fields: Mapping[str, Any] = MappingProxyType({})

    def enter(self) -> None:
        """Note the task, and hide arguments; called once, where and when the line is logged."""
        self._fields = self._fields_of_task()
        if self.name.startswith("celery.") and not self.show_arguments:
            self._hide_arguments()

    @property
    def repeats_itself(self) -> bool:
        """Whether its `data` are what its message already says, and hides."""
        return self.name.startswith("celery.") and not self.show_arguments

    def _fields_of_task(self) -> dict[str, Any]:
        task = get_current_worker_task()
        if task is not None:
            return task_fields(task.name, task.request)
        if not self.name.startswith("celery."):
            return {}
        if isinstance(self.args, Mapping):
            return {"task_id": self.args["id"], "task_name": self.args["name"]} if {"id", "name"} <= self.args.keys() else {}
        before, found, _ = str(self.msg).partition("%s[%s]")
        if not found or not self.args:
            return {}
        position = before.count("%")
        return {"task_id": self.args[position + 1], "task_name": self.args[position]}

    def _hide_arguments(self) -> None:
        if isinstance(self.args, Mapping):
            self.args = {**self.args, **dict.fromkeys(VALUES & self.args.keys(), MASK)}
        elif self.args and str(self.msg) in SHOWS_ARGUMENTS:
            hidden = SHOWS_ARGUMENTS[str(self.msg)]
            self.args = tuple(MASK if position in hidden else value for position, value in enumerate(self.args))
        elif str(self.msg).startswith(SCHEDULE):
            self.msg = SCHEDULE + MASK

    def hide_data(self) -> None:
        """Hide arguments in what Celery gives to handlers as well; logging adds it once the record is made."""
        data = self.__dict__.get(EXTRA)
        if self.repeats_itself and isinstance(data, Mapping):
            self.__dict__[EXTRA] = {**data, **dict.fromkeys(VALUES & data.keys(), MASK)}

    def getMessage(self) -> str:
        """Return the message without secrets; complete the record for the handler that asks."""
        for name, value in self._fields.items():
            self.__dict__.setdefault(name, value)
        if self.exc_info and not self.exc_text:
            # A formatter takes this text in place of its own, which it keeps where there is nothing to mask.
            text = "".join(traceback.format_exception(*self.exc_info)).rstrip("\n")
            masked = type(self).mask(text)
            self.exc_text = masked if masked != text else None
        if self.stack_info:
            self.stack_info = type(self).mask(self.stack_info)
        try:
            message = super().getMessage()
        except Exception:
            # logging would show the arguments, unmasked, and lose the line.
            message = f"{self.msg} (the log arguments do not match the format string)"
        return type(self).mask(message)


def _make_record(make: Callable[..., logging.LogRecord], *arguments: Any, **named: Any) -> logging.LogRecord:
    try:
        record = make(*arguments, **named)
    except Exception as error:
        _tell_failure("log record factory", arguments[0], error)
        record = logging.LogRecord(*arguments, **named)
    if not isinstance(record, Record):
        record.__class__ = _with_task(type(record))  # type: ignore[arg-type]
        # An exception would be raised where the line is logged: in a task.
        with contextlib.suppress(Exception):
            cast(Record, record).enter()
    return record


@functools.cache
def _with_task(kind: type[logging.LogRecord]) -> type[logging.LogRecord]:
    """Return our class of records, on top of an application's own."""
    return Record if kind is logging.LogRecord else type(kind.__name__, (Record, kind), {})


def _tell_failure(what: str, name: str, error: Exception) -> None:
    """Tell on the standard error, which is no log here, where logging itself failed."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    with contextlib.suppress(OSError, RuntimeError, ValueError):
        print(
            f"celery_platform: the {what} failed on a record from logger {name}: {type(error).__name__} in {frame.filename}:{frame.lineno}",
            file=sys.__stderr__,
        )


def _survive_handlers() -> None:
    """Let an error of a handler or a filter not reach whoever logs: Celery, between a task's success and its acknowledgement.

    Python's own handlers catch theirs (Handler.handleError); filters, and handlers whose `emit` does not, raise it where
    the line is logged (logging/__init__.py: Logger.handle, Handler.handle). Both are guarded, so that the other handlers
    get the line. They are also the first to see a record that is complete.
    """
    for owner, what in ((logging.Logger, "filter"), (logging.Handler, "handler")):
        if not hasattr(owner.handle, "__wrapped__"):
            owner.handle = _surviving(owner.handle, what)  # type: ignore[method-assign]


def _surviving(handle: Callable[..., Any], what: str) -> Callable[..., Any]:
    @functools.wraps(handle)
    def surviving(self: Any, record: logging.LogRecord) -> Any:
        try:
            if isinstance(record, Record):
                record.hide_data()
            return handle(self, record)
        except SoftTimeLimitExceeded:
            # It is raised wherever the task stands.
            raise
        except Exception as error:
            _tell_failure(what, record.name, error)
            return False

    return surviving


def _print_whole_lines() -> None:
    """Let a line that is printed be one record, in the task that printed it.

    Celery (celery/utils/log.py, LoggingProxy.write) makes a record of each part: print("sent", 3) becomes three.
    """
    log, thread = LoggingProxy.write, threading.local()

    def unfinished() -> dict[Any, str]:
        lines: dict[Any, str] = vars(thread).setdefault("unfinished", {})
        return lines

    @functools.wraps(log)
    def write(self: Any, data: Any) -> int:
        if not data or self.closed:
            return 0
        text = safe_str(data)
        lines, end, rest = (unfinished().pop(self, "") + text).rpartition("\n")
        if end:
            log(self, lines)
        if rest:
            unfinished()[self] = rest
        if len(rest) > LONGEST_PART:
            self.flush()
        return len(text)

    @functools.wraps(LoggingProxy.flush)
    def flush(self: Any) -> None:
        if text := unfinished().pop(self, ""):
            log(self, text)

    def flush_all(**_: Any) -> None:
        for proxy in list(unfinished()):
            proxy.flush()

    LoggingProxy.write, LoggingProxy.flush = write, flush
    signals.task_postrun.connect(flush_all, weak=False)


def _time(record: logging.LogRecord) -> str:
    return datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class TextFormatter(logging.Formatter):
    """Writes `time level process logger [queue/task id #attempt] message`, and further lines, such as tracebacks, indented below.

    The time is left out on request: the journal has its own.
    """

    def __init__(self, mask: Mask, with_time: bool = True) -> None:
        super().__init__()
        self.mask = mask
        self.with_time = with_time

    def formatMessage(self, record: logging.LogRecord) -> str:
        """Return the line without its traceback."""
        fields = record.__dict__
        task = ""
        if fields.get("task_id"):
            queue = f"{fields['queue']}/" if fields.get("queue") else ""
            attempt = f" #{fields['attempt']}" if fields.get("attempt") else ""
            task = f"[{queue}{fields.get('task_name')} {fields['task_id']}{attempt}{' redelivered' if fields.get('redelivered') else ''}] "
        time = f"{_time(record)} " if self.with_time else ""
        return f"{time}{record.levelname} {record.processName} {record.name} {task}{record.message}"

    def format(self, record: logging.LogRecord) -> str:
        """Return the whole text of a record. Its further lines are indented: whoever names a task could else write lines of others."""
        return self.mask(super().format(record)).translate(HARMLESS).replace("\n", "\n  ")


class JsonFormatter(logging.Formatter):
    """Writes one JSON object a line: what `task_fields` tells, what the caller gave as `extra`, and an exception's parts."""

    def __init__(self, mask: Mask) -> None:
        super().__init__()
        self.mask = mask
        self.host = socket.gethostname()

    def format(self, record: logging.LogRecord) -> str:
        """Return the line."""
        message = record.getMessage()
        left_out = STANDARD | {EXTRA} if isinstance(record, Record) and record.repeats_itself else STANDARD
        line: dict[str, Any] = {name: value for name, value in record.__dict__.items() if name not in left_out and not name.startswith("_")}
        line |= {
            "timestamp": _time(record),
            "level": record.levelname,
            "logger": record.name,
            "message": message,
            "process": record.processName,
            "pid": record.process,
            "thread": record.threadName,
            "hostname": self.host,
        }
        if record.exc_info and record.exc_info[0]:
            kind, value, _ = record.exc_info
            text = record.exc_text or self.formatException(record.exc_info)
            summary = "".join(traceback.format_exception_only(kind, value)).strip()
            line["exception"] = {"type": kind.__qualname__, "message": summary, "traceback": text}
        if record.stack_info:
            line["stack"] = record.stack_info
        return json.dumps(self._plain(line), ensure_ascii=False)

    def _plain(self, value: Any) -> Any:
        if value is None or isinstance(value, bool | int | float):
            return value
        if isinstance(value, Mapping):
            return {self.mask(str(name)): self._plain(item) for name, item in value.items()}
        if isinstance(value, list | tuple):
            return [self._plain(item) for item in value]
        return self.mask(str(value))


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
            if self.stream and os.fstat(self.stream.fileno()).st_size > LARGEST_FILE and not self._stays:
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
            _tell_failure("log file rotation", __name__, error)
        finally:
            fcntl.lockf(file, fcntl.LOCK_UN)
        self.reopenIfNeeded()


def _no_banner(instance: Any, **_: object) -> None:
    instance.quiet = True


def install(app: Celery, settings: Settings) -> None:
    """Give all records of this process and its children their task and masks."""
    Record.mask = staticmethod(masker(settings))
    Record.show_arguments = settings.log_arguments and settings.encryption == "off"
    logging.setLogRecordFactory(functools.partial(_make_record, logging.getLogRecordFactory()))
    _survive_handlers()
    _print_whole_lines()
    if settings.log_format == "json":
        signals.celeryd_init.connect(_no_banner, weak=False)
