"""Logging signals, formatters, an application's handlers, and redirected output."""

import inspect
import logging
import sys
from pathlib import Path

from celery import Celery, signals
from celery.app.log import Logging, TaskFormatter
from celery.utils.log import LoggingProxy, get_task_logger
from probe import Service, note, notes, outcome, wait

SITE = {"brokers": ["redis"]}
app = Celery("log_hooks")
app.conf.update(worker_redirect_stdouts_level="ERROR", worker_log_format="%(asctime)s|%(message)s", worker_log_datefmt="date")


class Notes(logging.Handler):
    def emit(self, record):
        if record.name in ("celery.redirected", "proxied"):
            note("records", [record.name, record.levelname, record.getMessage()])


def describe(signal, logger, **arguments):
    note("signals", [signal.name, logger.name, logger.level, [type(handler).__name__ for handler in logger.handlers], arguments])


@signals.import_modules.connect
def connect_late(**_):
    """Connect as a task module does, which is imported after the application."""
    signals.after_setup_logger.connect(set_up_root)
    signals.after_setup_task_logger.connect(set_up_tasks)


def set_up_root(logger, **arguments):
    describe(logger=logger, **arguments)
    logger.addHandler(Notes())
    logger.setLevel("DEBUG")


def set_up_tasks(logger, **arguments):
    describe(logger=logger, **arguments)
    logger.handlers[-1].setFormatter(TaskFormatter("<%(task_name)s> %(message)s"))


@app.task(name="work")
def work():
    get_task_logger("work").info("from the task")
    sys.stdout.write("whole line\n")
    sys.stderr.write("two\nlines\n")
    sys.stdout.write(b"bytes\n")
    LoggingProxy(logging.getLogger("proxied"), "WARNING").write("unfinished")
    sys.stdout.write("100%s\n")
    functions = [Logging.setup_logging_subsystem, Logging.setup_handlers, LoggingProxy.write, LoggingProxy.flush]
    functions += [logging.Logger.handle, logging.Logger.callHandlers, logging.Handler.handle, logging.StreamHandler.emit]
    return {
        "signatures": [f"{function.__qualname__}{inspect.signature(function)}" for function in functions],
        "root level": logging.root.level,
        "streams": [type(sys.stdout).__name__, sys.stdout.isatty(), sys.stderr is sys.stdout],
    }


@app.task
def print_parts():
    print("sent", 3)


def run():
    worker = Service("one", "worker", "--concurrency=1", "--loglevel=INFO", "--logfile=file.log", "--without-mingle", "--without-gossip")
    try:
        yield from outcome(work.delay())[1].items()
        # The task has ended once the next one has run.
        outcome(print_parts.delay())
        records = wait("the printed line", lambda: "3" in notes("records")[-1][2] and notes("records"))
    finally:
        worker.kill()
    yield "signal arguments", notes("signals")
    yield "task formatter", Path("file.log").read_text().count("<work> from the task\n")
    lines = Path("file.log").read_text().splitlines()
    yield "format and date format", [line.startswith("date|") for line in lines if line.endswith("|whole line")]
    yield "written text", sorted(records[:5])
    yield "print with several arguments", [message for _, _, message in records[5:]]
