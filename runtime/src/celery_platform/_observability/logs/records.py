"""Log records, formats and handlers: with the task of each line, without secrets. log_handlers.py installs the handlers.

Every record passes through `Record`, also those of applications that set up logging themselves (the signal
`setup_logging`). What fails in logging fails nothing else.
"""

from __future__ import annotations

import contextlib
import functools
import logging
import sys
import traceback
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, ClassVar, cast

from celery import Celery, signals
from celery._state import get_current_worker_task
from celery.app.task import Context
from celery.exceptions import SoftTimeLimitExceeded
from celery.worker.consumer import consumer as celery_consumer

from celery_platform._compat.delayed_delivery import DELAY_PREFIX
from celery_platform._core import patches
from celery_platform._core.masking import Mask, masker
from celery_platform.settings import MASK, Settings

#: What the mappings that Celery logs call arguments and results (celery.app.trace, celery.worker.strategy).
ARGUMENT_KEYS = frozenset({"args", "kwargs", "return_value"})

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

#: Beat's list of its schedule at level DEBUG, with the arguments already in the message (celery.beat).
SCHEDULE = "Current schedule:\n"


def task_fields(name: str, request: Context) -> dict[str, Any]:
    """Return what the log tells of a run of a task: its name and id, queue, attempt (1 is the first) and origin."""
    delivery = request.delivery_info or {}
    return {
        "task_id": request.id,
        "task_name": name,
        "queue": DELAY_PREFIX.sub("", delivery.get("routing_key") or "") or None,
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
            self.args = {**self.args, **dict.fromkeys(ARGUMENT_KEYS & self.args.keys(), MASK)}
        elif self.args and str(self.msg) in SHOWS_ARGUMENTS:
            hidden = SHOWS_ARGUMENTS[str(self.msg)]
            self.args = tuple(MASK if position in hidden else value for position, value in enumerate(self.args))
        elif str(self.msg).startswith(SCHEDULE):
            self.msg = SCHEDULE + MASK

    def hide_data(self) -> None:
        """Hide arguments in what Celery gives to handlers as well; logging adds it once the record is made."""
        data = self.__dict__.get(EXTRA)
        if self.repeats_itself and isinstance(data, Mapping):
            self.__dict__[EXTRA] = {**data, **dict.fromkeys(ARGUMENT_KEYS & data.keys(), MASK)}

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
        report_logging_error("log record factory", arguments[0], error)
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


def report_logging_error(what: str, name: str, error: Exception) -> None:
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
    patches.LOGGER_HANDLE.apply(lambda handle: _surviving(handle, "filter"))
    patches.HANDLER_HANDLE.apply(lambda handle: _surviving(handle, "handler"))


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
            report_logging_error(what, record.name, error)
            return False

    return surviving


def _no_banner(instance: Any, **_: object) -> None:
    instance.quiet = True


def install(app: Celery, settings: Settings) -> None:
    """Give all records of this process and its children their task and masks."""
    Record.mask = staticmethod(masker(settings))
    Record.show_arguments = settings.log_arguments and settings.encryption == "off"
    logging.setLogRecordFactory(functools.partial(_make_record, logging.getLogRecordFactory()))
    _survive_handlers()
    if settings.log_format == "json":
        signals.celeryd_init.connect(_no_banner, weak=False)
