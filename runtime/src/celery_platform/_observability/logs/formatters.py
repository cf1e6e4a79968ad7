"""DOCSTRING."""

from __future__ import annotations

import json
import logging
import socket
import traceback
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from celery_platform._core.masking import Mask
from celery_platform._observability.logs.records import EXTRA, Record

#: Characters that terminals obey, or that end a line for some readers. Not tabs and newlines.
CONTROL_CHARACTERS = dict.fromkeys((*range(9), *range(11, 32), *range(127, 160), 0x2028, 0x2029), "\N{REPLACEMENT CHARACTER}")

#: Attributes that any record has, and that formatters add.
STANDARD_ATTRIBUTES = frozenset(logging.makeLogRecord({}).__dict__) | {"message", "asctime", "taskName"}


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
        return self.mask(super().format(record)).translate(CONTROL_CHARACTERS).replace("\n", "\n  ")


class JsonFormatter(logging.Formatter):
    """Writes one JSON object a line: what `task_fields` tells, what the caller gave as `extra`, and an exception's parts."""

    def __init__(self, mask: Mask) -> None:
        super().__init__()
        self.mask = mask
        self.host = socket.gethostname()

    def format(self, record: logging.LogRecord) -> str:
        """Return the line."""
        message = record.getMessage()
        left_out = STANDARD_ATTRIBUTES | {EXTRA} if isinstance(record, Record) and record.repeats_itself else STANDARD_ATTRIBUTES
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
