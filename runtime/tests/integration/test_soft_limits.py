"""A soft time limit or a termination reaches its task once, wherever its signal arrives."""

import json

import pytest

from support.sites import wait_for
from support.targets import slow_cases

SHOP = """
import json, logging, os, signal, time
from celery import Celery, signals
from celery.exceptions import SoftTimeLimitExceeded
from kombu import Producer

app = Celery("shop")
logger = logging.getLogger("shop")

def interrupt(*args, **kwargs):
    signal.raise_signal(signal.SIGUSR1)

def terminate_and_wrap():
    try:
        signal.raise_signal(signal.SIGTERM)
    except SystemExit as error:
        raise RuntimeError("cannot release un-acquired lock") from error

class Value:
    def __init__(self, convert):
        self.convert = convert
    def __str__(self):
        return str(self.convert())
    __json__ = __str__

class Events(Producer):
    def publish(self, body, routing_key=None, **options):
        return super().publish(Value(interrupt) if routing_key == "task.sent" else body, routing_key, **options)

class Formatter(logging.Formatter):
    format = interrupt

@app.task(name="item")
def item(*args):
    pass

def in_receiver():
    signals.before_task_publish.connect(interrupt)
    try:
        item.delay()
    finally:
        signals.before_task_publish.disconnect(interrupt)

def in_formatter():
    other, handler = logging.Logger("other"), logging.StreamHandler()
    handler.setFormatter(Formatter())
    other.addHandler(handler)
    other.error("sent")

def in_record_factory():
    class Arguments(dict):
        keys = __iter__ = interrupt
    logging.getLogger("celery.shop").error("%(count)s", Arguments(count=1))

def in_cleanup():
    try:
        interrupt()
    except SoftTimeLimitExceeded:
        logger.error("%d", "an error while the soft limit is being handled")
        item.delay()

PLACES = {
    "event": lambda: item.apply_async(producer=Events(app.connection_for_write())),
    "arguments": lambda: item.delay(Value(interrupt)),
    "receiver": in_receiver,
    "state": lambda: probe.update_state(state="PROGRESS", meta=Value(interrupt)),
    "log message": lambda: logger.error("%s", Value(interrupt)),
    "formatter": in_formatter,
    "record factory": in_record_factory,
    "cleanup": in_cleanup,
    "termination": lambda: logger.error("%s", Value(terminate_and_wrap)),
}

@app.task(name="probe", acks_late=False)
def probe():
    raised = {}
    for place, run in PLACES.items():
        try:
            raised[place] = run() and None
        except BaseException as error:
            raised[place] = type(error).__name__
    with open("partial", "w") as file:
        json.dump(raised, file)
    os.rename("partial", "raised")

@app.task(name="late")
def late():
    time.sleep(300)

@app.task(name="tidy", time_limit=10)
def tidy():
    try:
        time.sleep(300)
    except SoftTimeLimitExceeded:
        open("tidying", "w").close()
        # A stopping pool checks the limits once a second.
        time.sleep(3)
        open("tidied", "w").close()
        time.sleep(300)

signals.task_prerun.connect(interrupt, sender=late)
"""


@pytest.mark.parametrize("broker", ["redis", *slow_cases("rabbitmq")])
def test_signal_is_not_swallowed_or_repeated(site, redis_url, broker, request):
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", queues='["default"]')
    if broker == "rabbitmq":
        site.set(broker_url=request.getfixturevalue("rabbitmq")[0])
        site.secret(broker_password="guest")
    app = site.producer()
    with site.worker("--without-mingle"):
        before_body = app.send_task("late")
        wait_for("the failure", before_body.failed, why=site.log)
        app.send_task("probe")
        wait_for("the probe", (site.folder / "raised").exists, why=site.log)

    assert type(before_body.result).__name__ == "SoftTimeLimitExceeded"
    places = ("event", "arguments", "receiver", "state", "log message", "formatter", "record factory")
    expected = dict.fromkeys(places, "SoftTimeLimitExceeded") | {"cleanup": None, "termination": "SystemExit"}
    assert json.loads((site.folder / "raised").read_text()) == expected


def test_stop_does_not_interrupt_the_cleanup_after_a_soft_limit(site, redis_url):
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", queues='["default"]', soft_time_limit="1")
    with site.worker("--without-mingle") as worker:
        site.producer().send_task("tidy")
        wait_for("the cleanup", (site.folder / "tidying").exists, why=site.log)
        worker.terminate()
        worker.wait(60)

    assert (site.folder / "tidied").exists(), site.log()
    assert "Hard time limit (10s)" in site.log()
