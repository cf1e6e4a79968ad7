"""Neither the log file nor the journal shows text that the application's filters, formatters or handlers hide."""

import json

import pytest

HEAD = """
import atexit, logging, logging.handlers, queue, sys, traceback
from celery import Celery, signals
from celery.app.log import TaskFormatter
from celery.utils.log import get_task_logger

app, TOKEN = Celery("shop"), "made-up-token"

def hide(text):
    return text.replace(TOKEN, "<hidden>")

class Hiding(TaskFormatter):
    def format(self, record):
        return hide(super().format(record))

class HidingParts(logging.Formatter):
    def formatMessage(self, record):
        return hide(record.message)
    def formatException(self, info):
        return hide("".join(traceback.format_exception(*info)))

class HidingHandler(logging.StreamHandler):
    def format(self, record):
        return hide(super().format(record))

class HidingStream:
    def write(self, text):
        sys.__stderr__.write(hide(text))

def rewrite(record):
    record.msg, record.args = hide(record.getMessage()), ()
    if record.exc_info and not record.exc_text:
        record.exc_text = hide("".join(traceback.format_exception(*record.exc_info)))
    return True

def drop(record):
    return not hasattr(record, "token")

def handler(formatter=None, *filters, base=None):
    base = base or logging.StreamHandler(sys.__stderr__)
    base.setFormatter(formatter)
    base.filters += filters
    return base

def queued(target):
    listener = logging.handlers.QueueListener(queue.Queue(), target)
    listener.start()
    atexit.register(listener.stop)
    return logging.handlers.QueueHandler(listener.queue)

def own(*handlers):
    signals.setup_logging.connect(lambda **_: logging.basicConfig(level="INFO", handlers=handlers), weak=False)

def after_setup(change):
    for signal in (signals.after_setup_logger, signals.after_setup_task_logger):
        signal.connect(lambda logger, **_: change(logger), weak=False)

def later(change):
    kept = []
    after_setup(lambda logger: kept.append(logger.handlers[-1]))
    signals.task_prerun.connect(lambda **_: list(map(change, kept)), weak=False)

@app.task(name="work")
def work():
    for logger in (logging.getLogger("client"), get_task_logger("shop")):
        logger.info("harmless")
        logger.info("calling with %s", TOKEN, extra={"token": TOKEN})
        try:
            raise ValueError(TOKEN + " at https://user:" + "s3" + "cret@example.net")
        except ValueError:
            logger.exception("failed", extra={"token": TOKEN})
"""
#: Each configuration, and how often the file has the harmless line and the replacement.
SETUPS = {
    "formatter": ("own(handler(Hiding()))", 2, 4),
    "traceback-formatter": ("own(handler(HidingParts()))", 2, 4),
    "dropping-filter": ("own(handler(None, drop))", 2, 0),
    "queue": ("own(queued(handler(Hiding())))", 2, 4),
    "signal-formatter": ("after_setup(lambda logger: logger.handlers[-1].setFormatter(Hiding()))", 2, 4),
    "late-filter": ("later(lambda kept: kept.addFilter(rewrite))", 2, 4),
    "rewriting-filter": ("own(handler(None, rewrite))", 2, 4),
    "handler-class": ("own(HidingHandler())", 2, 4),
    "buffer": ("own(logging.handlers.MemoryHandler(3, target=handler(Hiding())))", 2, 4),
    "other-file": ("own(handler(Hiding(), base=logging.FileHandler('other.log')))", 2, 4),
    "unfiltered-audit-file": ("own(logging.FileHandler('audit.log'), handler(None, drop))", 2, 0),
    "stream": ("own(logging.StreamHandler(HidingStream()))", 0, 0),
    "late-wrapper": ("later(lambda kept: setattr(kept, 'format', lambda record, inner=kept.format: hide(inner(record))))", 2, 4),
}
IN_CI = list(SETUPS)[:6]
CASES = [
    pytest.param(name, log_format, marks=() if name in IN_CI and log_format == "json" else pytest.mark.slow)
    for name in SETUPS
    for log_format in ("json", "text")
]


def logs_of(site, code, log_format):
    site.write(HEAD + code)
    site.set(broker_url="memory://", log_format=log_format)
    run = site.run("python", "-c", "from celery_platform.worker import app; app.log.setup('INFO', 'file.log'); app.tasks['work'].apply()")
    file = site.folder / "file.log"
    return run.stdout + run.stderr, file.read_text() if file.exists() else ""


@pytest.mark.parametrize(("name", "log_format"), CASES)
def test_hidden_text_is_in_no_log(site, name, log_format):
    code, harmless, replaced = SETUPS[name]
    journal, file = logs_of(site, code, log_format)

    assert "made-up-token" not in journal + file
    assert "s3cret" not in journal + file
    assert file.count("harmless") == harmless
    assert sum("<hidden>" in line for line in file.splitlines()) == replaced
    if log_format == "json":
        assert {json.loads(line)["task_name"] for line in file.splitlines()} <= {"work"}


@pytest.mark.parametrize("console", ["handler(Hiding())", pytest.param("queued(handler(Hiding()))", marks=pytest.mark.slow)])
def test_journal_gets_no_copy_beside_a_redacting_console_handler(site, console):
    journal, file = logs_of(site, f"after_setup(lambda logger: logger.addHandler({console}))", "text")

    assert "made-up-token" not in journal
    assert journal.count("harmless") == file.count("harmless") == 2
