"""Sending and running tasks while the result backend is down and the broker is not."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import redis

from celery_platform._compat import extensions
from celery_platform._core.constants import STORE_OUTCOME
from celery_platform._core.layout import OUTCOMES
from celery_platform._results import conditional, storing
from support.brokers import lasting_redis
from support.shop import use_broker
from support.sites import Site, cli, free_port, wait_for
from support.targets import on_redis_first, only_in_test_all

APPLICATION = """
from celery import Celery

app = Celery("shop")
app.conf.result_backend_max_retries = 1

@app.task(bind=True)
def run(self, name):
    with open("runs", "a") as file:
        print(name, file=file)
    if name == "fails":
        raise ValueError("no stock")
    if name == "retries":
        raise self.retry(countdown=3600)
    return name
"""

SENDER = """
from celery import chord, group
from celery.beat import ScheduleEntry, Scheduler
from kombu.exceptions import OperationalError
from redis import ConnectionError
import os, pytest, time
from shop import app, run

app.conf.result_backend_transport_options["retry_policy"] = {"max_retries": 0}
results = [
    run.delay("task"),
    group(run.si("a"), run.si("b")).delay(),
    (run.si("first") | group(run.si("c"), run.si("d"))).delay(),
    Scheduler(app, lazy=True).apply_async(ScheduleEntry("entry", run.name, schedule=60, args=["beat"], app=app)),
]
with pytest.raises(OperationalError, match="A chord needs the result backend.*The chord was not sent"):
    chord([run.si("header"), run.si("header")], run.si("body")).delay()
with pytest.raises(ConnectionError):
    results[0].get(timeout=60)
results.append(group(run.si("e"), run.si("f")).delay())
print("sent", flush=True)
while not os.path.exists("restored"):
    time.sleep(0.05)
print([result.get(timeout=60) for result in results])
"""
GEVENT = "from gevent import monkey; monkey.patch_all()"


@pytest.fixture(params=["redis", pytest.param("rabbitmq", marks=only_in_test_all)])
def port(request: pytest.FixtureRequest, site: Site, redis_url: str) -> int:
    """Deploy the application, and return the port of its result backend, which is not running."""
    use_broker(request, site, redis_url)
    port = free_port()
    site.set(result_backend=f"redis://127.0.0.1:{port}/1", key_prefix="shop:", queues='["default"]')
    site.write(APPLICATION)
    return port


@pytest.mark.parametrize("prologue", [pytest.param("", id="blocking"), pytest.param(GEVENT, id="gevent", marks=only_in_test_all)])
def test_tasks_are_sent_and_their_results_arrive_later(site: Site, port: int, tmp_path: Path, prologue: str) -> None:
    environment = os.environ | site.environment | {"CELERY_LOADER": "celery_platform.producer:Loader"}
    with subprocess.Popen([sys.executable, "-c", prologue + SENDER], env=environment, cwd=site.folder, stdout=subprocess.PIPE) as sender:
        try:
            assert sender.stdout.readline() == b"sent\n"
            with lasting_redis(port, tmp_path):
                (site.folder / "restored").touch()
                with site.worker("--without-mingle"):
                    assert sender.stdout.readline() == b"['task', ['a', 'b'], ['c', 'd'], 'beat', ['e', 'f']]\n"
        finally:
            sender.kill()
    assert sorted((site.folder / "runs").read_text().split()) == sorted(["task", "first", "beat", *"abcdef"])


@pytest.mark.parametrize("pool", ["threads", *(pytest.param(pool, marks=only_in_test_all) for pool in ("prefork", "gevent", "solo"))])
def test_outcomes_are_stored_by_the_next_worker_when_the_backend_is_back(site: Site, port: int, tmp_path: Path, pool: str) -> None:
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    expected = {"retries": "RETRY", "returns": "SUCCESS", "fails": "FAILURE", "errback": "SUCCESS"}
    with site.worker(f"--pool={pool}", "--without-mingle"):
        for name in ("retries", "returns", "fails"):
            app.send_task(
                "shop.run", [name], task_id=name, link_error=app.signature("shop.run", ["errback"], immutable=True, task_id="errback")
            )
        wait_for("the dead letter", lambda: "[fails] from queue" in site.log(), why=site.log)
    assert (site.folder / "runs").read_text().split() == ["retries", "returns", "fails"]

    with lasting_redis(port, tmp_path), site.worker("--without-mingle"):
        wait_for("the states", lambda: {name: app.backend.get_state(name) for name in expected} == expected, why=site.log)
        assert app.backend.get_result("returns") == "returns"
        assert repr(app.backend.get_result("fails")) == "ValueError('no stock')"

    assert (site.folder / "runs").read_text().split() == ["retries", "returns", "fails", "errback"]
    assert [letter["id"] for letter in json.loads(cli(site, "dead-letters", "list", "--json").stdout)] == ["fails"]


@pytest.mark.parametrize("port", ["redis"], indirect=True)
def test_ping_result_is_stored_after_a_failover_without_waiting_in_the_broker(site: Site, port: int, tmp_path: Path) -> None:
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    with site.worker("--without-mingle"):
        app.send_task("celery_platform.ping", task_id="ping")
        wait_for("a failed attempt", lambda: "'ping' waits" in site.log(), why=site.log)
        with lasting_redis(port, tmp_path):
            wait_for("the reply", lambda: app.backend.get_state("ping") == "SUCCESS", why=site.log)

    assert "waits in the broker" not in site.log()


@pytest.mark.parametrize("port", ["redis"], indirect=True)
def test_waiting_outcome_is_compressed_like_a_task(site: Site, port: int, tmp_path: Path, redis_url: str) -> None:
    site.write(APPLICATION + "app.conf.task_compression = 'gzip'\n")
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    with site.worker("--without-mingle"):
        app.send_task("shop.run", ["returns"], task_id="returns")
        wait_for("the outcome", lambda: "waits in the broker" in site.log(), why=site.log)

    with redis.Redis.from_url(redis_url) as broker:
        (message,) = broker.lrange(f"shop:{OUTCOMES}", 0, -1)
    assert json.loads(message)["headers"]["compression"] == "application/x-gzip"
    with lasting_redis(port, tmp_path), site.worker("--without-mingle"):
        wait_for("the state", lambda: app.backend.get_state("returns") == "SUCCESS", why=site.log)


def test_cancelled_task_is_reported_although_its_state_cannot_be_stored(site: Site, port: int) -> None:
    site.run("python", "-c", "from celery_platform.worker import app; app.send_task('shop.run', task_id='later', countdown=9000)")

    assert "was cancelled, but the result backend did not store" in cli(site, "revoke", "later").stdout
    assert json.loads(cli(site, "scheduled", "list", "--json").stdout) == []


@pytest.mark.parametrize("port", ["redis", pytest.param("rabbitmq", marks=only_in_test_all)], indirect=True)
@pytest.mark.promise("Outcomes wait for the result backend")
def test_waiting_outcomes_neither_occupy_the_pool_nor_wait_for_a_pause(site: Site, port: int, tmp_path: Path) -> None:
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    names = [f"task-{number}" for number in range(40)]
    with site.worker("--without-mingle"):
        for name in names:
            app.send_task("shop.run", [name], task_id=name)
        wait_for("all runs", lambda: site.log().count("waits in the broker") == len(names), why=site.log)
        wait_for("two attempts", lambda: site.log().count("] ignored") >= 2, why=site.log)
        cli(site, "pause", "default")
        wait_for("the pause", lambda: "Queue default is paused" in site.log(), why=site.log)
        assert site.log().count("] ignored") < len(names)

        with lasting_redis(port, tmp_path):
            wait_for("the states", lambda: all(app.backend.get_state(name) == "SUCCESS" for name in names), why=site.log)
    assert (site.folder / "runs").read_text().split() == names


@on_redis_first("port")
def test_overdue_outcome_becomes_a_replayable_dead_letter(site: Site, port: int, tmp_path: Path) -> None:
    site.write(APPLICATION + "from celery_platform._results import storing; storing.MAX_WAIT = 2")
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    with site.worker("--without-mingle"):
        app.send_task("shop.run", ["returns"], task_id="returns")
        wait_for("the dead letter", lambda: "stored as a dead letter" in site.log(), why=site.log)
        with lasting_redis(port, tmp_path):
            cli(site, "dead-letters", "replay", "--all", "--yes")
            wait_for("the state", lambda: app.backend.get_state("returns") == "SUCCESS", why=site.log)
    assert (site.folder / "runs").read_text().split() == ["returns"]


REPORTS = """
import time
from celery_platform._results import storing
from shop import app

storing.ERRBACK_WAIT = 0

@app.task(name="report", ignore_result=True)
def report():
    time.sleep(600)

@app.task(name="export")
def export():
    raise ValueError("no data")

@app.task(name="errback", ignore_result=True)
def errback(request, error, traceback):
    with open("errbacks", "a") as file:
        print(request.id, file=file)
"""


@on_redis_first("port")
def test_busy_worker_requeues_a_waiting_outcome_for_another_worker(site: Site, port: int, tmp_path: Path) -> None:
    (site.folder / "reports.py").write_text(REPORTS)
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    with site.worker("--without-mingle", "--include=reports", "--hostname=busy@shop") as busy:
        app.send_task("shop.run", ["returns"], task_id="returns")
        app.send_task("report")
        wait_for("the report", lambda: "Task report[" in site.log(), why=site.log)
        wait_for("the outcome", lambda: "store_outcome[" in site.log().partition("Task report[")[2], why=site.log)
        with lasting_redis(port, tmp_path), site.worker("--without-mingle"):
            wait_for("the state", lambda: app.backend.get_state("returns") == "SUCCESS", why=site.log)
        busy.send_signal(signal.SIGQUIT)


@pytest.mark.slow
@pytest.mark.parametrize("port", ["redis"], indirect=True)
def test_outcome_of_an_unregistered_task_is_left_for_another_worker(site: Site, port: int, tmp_path: Path) -> None:
    (site.folder / "reports.py").write_text(REPORTS)
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    with site.worker("--without-mingle", "--include=reports"):
        app.send_task("export", task_id="export", link_error=app.signature("errback"))
        wait_for("the dead letter", lambda: "stored as a dead letter" in site.log(), why=site.log)
    earlier = len(site.log())
    with lasting_redis(port, tmp_path):
        with site.worker("--without-mingle"):
            wait_for("the outcome", lambda: "] ignored" in site.log()[earlier:], why=site.log)
        with site.worker("--without-mingle", "--include=reports"):
            wait_for("the errback", (site.folder / "errbacks").exists, why=site.log)


SETTINGS_FOR_ALL = """
import os, time
from celery import signals
from celery_platform._execution import outcome_queue

def note(text):
    with open("notes", "a") as file:
        print(text, file=file)

def route(name, *args, **options):
    note(f"routed {name}")

outcome_queue.HOLD_TIME = 600
app.conf.task_default_rate_limit = "1/h"
app.conf.task_annotations = {"*": {"rate_limit": "1/h", "on_success": lambda task, *_: note(f"annotated {task.name}")}}
app.conf.task_routes = [route]
signals.before_task_publish.connect(lambda sender, **_: note(f"published {sender}"), weak=False)
signals.task_success.connect(lambda sender, **_: note(f"succeeded {sender.name}"), weak=False)

@app.task(name="slow", ignore_result=True)
def slow(number):
    note(f"slow {number}")
    while not os.path.exists(f"go-{number}"):
        time.sleep(0.05)

@app.task(name="part")
def part():
    pass

signals.worker_init.connect(lambda **_: vars(slow).update(rate_limit=None) or vars(part).update(rate_limit=None), weak=False)
"""


def taken_outcomes(site: Site) -> int:
    """Return the number of outcomes that the worker has received, and not postponed again."""
    log = site.log()
    lines = [line for line in log.splitlines() if f"Task {STORE_OUTCOME}[" in line]
    postponed = sum("] ignored" in line for line in lines) - log.count("Stored the waiting")
    return sum("] received" in line for line in lines) - postponed


@pytest.mark.parametrize(
    ("port", "pool"),
    [
        ("redis", "prefork"),
        ("redis", "threads"),
        ("rabbitmq", "gevent"),
        *(pytest.param(*case, marks=only_in_test_all) for case in [("rabbitmq", "prefork"), ("rabbitmq", "threads"), ("redis", "gevent")]),
    ],
    indirect=["port"],
)
def test_outcomes_overtake_prefetched_tasks_and_ignore_application_task_settings(site: Site, port: int, tmp_path: Path, pool: str) -> None:
    site.write(APPLICATION + SETTINGS_FOR_ALL)
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    notes, parts = site.folder / "notes", ["first", "second", "third"]
    notes.touch()
    with site.worker(f"--pool={pool}", "--prefetch-multiplier=4", "--without-mingle"):
        for task_id in parts:
            app.send_task("part", task_id=task_id)
        for number in range(4):
            app.send_task("slow", [number])
        wait_for("the first slow task", lambda: "slow 0" in notes.read_text(), why=site.log)
        with lasting_redis(port, tmp_path):
            for number, stored in enumerate([1, len(parts)]):
                wait_for("the outcomes", lambda stored=stored: taken_outcomes(site) == stored, why=site.log)
                (site.folder / f"go-{number}").touch()
                wait_for("the next slow task", lambda number=number: f"slow {number + 1}" in notes.read_text(), why=site.log)
                assert [app.backend.get_state(task_id) for task_id in parts].count("SUCCESS") == stored, site.log()
            for number in range(4):
                (site.folder / f"go-{number}").touch()
    assert "store_outcome" not in notes.read_text()


DECLINES = """
class Declined(Exception):
    def __init__(self, order):
        super().__init__(f"order {order} was declined")
        self.order = order

@app.task(name="charge")
def charge():
    raise Declined(7)

@app.task(name="release", ignore_result=True)
def release(request, error, traceback):
    notify.delay(f"{error!r} {error.order} {request.tenant}")

@app.task(name="notify", bind=True, ignore_result=True)
def notify(self, text):
    with open("errbacks", "a") as file:
        print(text, self.request.parent_id, file=file)
"""


@pytest.mark.parametrize("port", ["redis"], indirect=True)
@pytest.mark.parametrize("limit", [None, 6])
def test_errback_gets_the_exception_and_the_request_after_an_outage(site: Site, port: int, tmp_path: Path, limit: int | None) -> None:
    """Without a time limit, the run waits for the backend. With a short limit, its outcome waits in the broker."""
    site.write(APPLICATION + DECLINES + "from celery_platform._results import storing; storing.ERRBACK_WAIT = 600")
    app = site.producer()
    app.backend.on_task_call = lambda *_: None
    errbacks = site.folder / "errbacks"
    with site.worker("--without-mingle"):
        app.send_task("charge", task_id="charge", link_error=app.signature("release"), headers={"tenant": "north"}, time_limit=limit)
        awaited = "waits in the broker" if limit else "waits for the result backend"
        wait_for("the failure", lambda: awaited in site.log(), why=site.log)
        with lasting_redis(port, tmp_path):
            wait_for("the errback", lambda: errbacks.exists() and errbacks.read_text(), why=site.log)

    assert errbacks.read_text() == "Declined('order 7 was declined') 7 north charge\n"
    assert ("waits in the broker" in site.log()) == bool(limit)


@pytest.mark.parametrize("port", ["redis"], indirect=True)
@pytest.mark.parametrize(("state", "value"), [("SUCCESS", "value"), ("FAILURE", KeyError())])
def test_waiting_retry_does_not_replace_a_state_that_is_stored_after_its_check(site, port, tmp_path, monkeypatch, state, value) -> None:
    monkeypatch.setattr(conditional, "_in_worker", True)
    app = site.producer()
    backend = extensions.subclass(conditional.ConditionalBackend, [storing._StoringBackend])(app=app, url=f"redis://127.0.0.1:{port}/1")
    decide = storing.decisions.storing

    def decide_while_the_next_run_ends(*arguments):
        if app.backend.get_state("task") == "STARTED":
            app.backend.store_result("task", value, state)
        return decide(*arguments)

    monkeypatch.setattr(storing.decisions, "storing", decide_while_the_next_run_ends)
    with lasting_redis(port, tmp_path):
        app.backend.mark_as_started("task")
        backend._store_or_postpone(storing.Outcome("RETRY", "task", KeyError("x" * 20_000), None, {}, is_late=True))

        assert app.backend.get_state("task") == state


def test_waiting_retry_is_stored_through_the_backends_own_method(site, port, tmp_path, monkeypatch) -> None:
    class Redacting(conditional.ConditionalBackend):
        def mark_as_retry(self, task_id, error, **options):
            return super().mark_as_retry(task_id, KeyError("redacted"), **options)

    monkeypatch.setattr(conditional, "_in_worker", True)
    app = site.producer()
    backend = extensions.subclass(Redacting, [storing._StoringBackend])(app=app, url=f"redis://127.0.0.1:{port}/1")
    with lasting_redis(port, tmp_path):
        backend._store_or_postpone(storing.Outcome("RETRY", "task", KeyError("secret"), None, {}, is_late=True))

        assert repr(app.backend.get_result("task")) == "KeyError('redacted')"
