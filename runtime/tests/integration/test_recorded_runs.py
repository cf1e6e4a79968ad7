"""Real workers record their runs, and the deploy's test and the hosts' checks judge them."""

import json
import re
import uuid
from concurrent.futures import ThreadPoolExecutor, wait
from unittest.mock import ANY

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.health.work import Watch

from celery_platform._core import run_records
from celery_platform._core.run_records import Tallies, percentile
from support.shop import shop
from support.sites import cli, wait_for
from support.targets import on_redis_first

__all__ = ["shop"]

APPLICATION = """
import os, threading, time
from celery import Celery

app = Celery("shop")
app.conf.worker_lost_wait = 0.1
FAULT = os.environ.get("FAULT")

@app.task(name="reset_password")
def reset_password(secret, seconds=0):
    time.sleep(seconds)
    if FAULT == "dies":
        os._exit(1)
    if FAULT in ("raises", "raises alone"):
        raise NameError(secret)
    if FAULT == "blocks":
        threading.Event().wait(600)
    if FAULT == "retries":
        raise reset_password.retry(exc=OSError(), countdown=0, max_retries=5)

@app.task(name="invite")
def invite():
    assert FAULT in ("", "raises alone")
"""
NODE = "celery@one"
on_redis = pytest.mark.parametrize("shop", ["redis"], indirect=True)


@pytest.fixture
def start(shop):
    shop.write(APPLICATION)

    def worker(release, fault="", *options):
        shop.environment |= {"WORKER_RUNS_DIRECTORY": str(shop.folder / "runs"), "WORKER_RELEASE": release, "FAULT": fault}
        return shop.worker(f"--hostname={NODE}", "--without-mingle", "--without-gossip", *options)

    return worker


def send(shop, count, seconds=0):
    app = shop.producer()
    return [app.send_task("reset_password", [f"s3cret-{uuid.uuid4()}", seconds]) for _ in range(count)]


def run(shop, count, seconds=0):
    results = send(shop, count, seconds)
    wait_for("the tasks", lambda: all(result.ready() for result in results), why=shop.log)


def round_trip(shop, *options, status=0):
    return cli(shop, "round-trip", f"--worker={NODE}", *options, status=status)


def recorded(shop):
    return Tallies.merged(period.tasks for period in run_records.read(shop.folder / "runs", 0, 2**40))["reset_password"]


def findings(shop):
    file = shop.folder / "work.json"
    file.write_text(cli(shop, "queues", "--json", "--without-application").stdout)
    watch = Watch("shop", str(file), {"beats": []}, {"tasks": [("one", [NODE])], "queues": [("one", [NODE])], "schedule": []})
    return [(one.name, one.level, one.text) for outcome in watch.check("one", ()).values() for one in outcome.findings]


@on_redis_first("shop")
@pytest.mark.promise("A release breaks a frequent task")
def test_broken_release_is_recorded_and_reported(shop, start):
    with start("old"):
        shop.run("python", "-c", "from celery_platform.worker import app; app.send_task('reset_password', ['', 0.05]).get(90)")
        # Plain Celery does not record when it sends a task.
        run(shop, 11, 0.05)
        assert findings(shop) == []
    with start("new", "raises"):
        run(shop, 20)
        answer = round_trip(shop, f"--compare={NODE}", "--answer", status=65).stdout.splitlines()[-1]
        shop.write("raise SystemExit('The checks must not import the application.')")
        found = findings(shop)

    error = "NameError at site/shop.py:15"
    broken = [{"task": "reset_password", "release": "new", "errors": 20, "runs": 20, "error": error}]
    assert json.loads(answer)["celery-platform"] == {"silent": [], "broken": broken, "evidence": ANY}
    assert found == [
        ("CeleryMostTasksFail", "problem", "20 of 20 tasks failed in the last five minutes"),
        ("CeleryTasksFailing", "problem", f"reset_password has failed in 20 of 20 runs since release new, with {error}"),
    ]
    periods = run_records.read(shop.folder / "runs", 0, 2**40)
    old, new = (Tallies.merged(period.tasks for period in periods if period.release == name) for name in ("old", "new"))
    assert [(name, tally.succeeded, tally.failed) for name, tally in (*old.items(), *new.items())] == [
        ("reset_password", 12, 0),
        ("reset_password", 0, 20),
    ]
    assert percentile(old["reset_password"].durations, 0.5) > 0.04
    assert old["reset_password"].waits.total() == (0 if "amqp" in shop.environment["CELERY_PLATFORM_BROKER_URL"] else 1)
    assert b"s3cret" not in b"".join(path.read_bytes() for path in (shop.folder / "runs").iterdir())


@pytest.mark.slow
@on_redis
def test_comparison_waits_for_further_runs_after_a_first_error(shop, start):
    with start("old"):
        run(shop, 30)
    with start("new", "raises"), ThreadPoolExecutor() as threads:
        run(shop, 1)
        tested = threads.submit(round_trip, shop, f"--compare={NODE}", "--answer", status=65)
        wait_for("the test task", lambda: re.search("ping.* succeeded", shop.log()))
        # By then, a comparison that did not wait for further runs would have passed.
        wait([tested], timeout=4)
        run(shop, 4)
        assert '"errors": 5' in tested.result().stdout


@pytest.mark.slow
@on_redis
def test_task_with_few_errors_causes_a_warning_and_is_listed_if_another_task_is_broken(shop, start):
    with start("old"):
        run(shop, 30)
        for result in [shop.producer().send_task("invite") for _ in range(30)]:
            wait_for("the task", result.ready, why=shop.log)
    with start("new", "raises"):
        wait_for("the task", shop.producer().send_task("invite").ready, why=shop.log)
        assert "Warning: invite worked before, and has failed in 1 of 1 runs" in round_trip(shop, f"--compare={NODE}").stderr
        run(shop, 5)
        answer = round_trip(shop, f"--compare={NODE}", "--answer", status=65).stdout.splitlines()[-1]
    assert [found["task"] for found in json.loads(answer)["celery-platform"]["broken"]] == ["invite", "reset_password"]


@pytest.mark.slow
@on_redis
def test_second_broken_release_is_reported_after_a_rollback(shop, start):
    for release, fault, count in (("good", "", 30), ("broken", "raises", 40), ("good", "", 0)):
        with start(release, fault):
            run(shop, count)
    with start("still broken", "raises"):
        run(shop, 5)
        assert '"release": "still broken"' in round_trip(shop, f"--compare={NODE}", "--answer", status=65).stdout


@on_redis
@pytest.mark.promise("After a migration, the restored release breaks")
def test_restored_release_that_breaks_another_task_is_reported(shop, start):
    def invite(count):
        for result in [shop.producer().send_task("invite") for _ in range(count)]:
            wait_for("the task", result.ready, why=shop.log)

    with start("old"):
        run(shop, 30)
        invite(30)
    with start("new", "raises alone"):
        invite(9)
        run(shop, 5)
        answer = round_trip(shop, f"--compare={NODE}", "--answer", status=65).stdout.splitlines()[-1]
    with start("old", "migrated"):
        run(shop, 1)
        invite(9)
        answer = round_trip(shop, f"--restored={json.dumps(json.loads(answer)['celery-platform']['evidence'])}").stdout.splitlines()[-1]
        failing = json.loads(cli(shop, "queues", "--json", "--without-application").stdout)["health"]["work"]["failing"]

    verdict = json.loads(answer)["celery-platform"]
    assert (verdict["recovered"], [one["task"] for one in verdict["broken"]]) == (["reset_password"], ["invite"])
    assert [one["task"] for one in failing] == ["invite"]


@on_redis
@pytest.mark.promise("A release blocks a frequent task")
def test_release_that_blocks_is_reported(shop, start):
    with start("old"):
        run(shop, 30)
    with start("new", "blocks", "--pool=threads", "--concurrency=2") as worker:
        send(shop, 50)
        answer = round_trip(shop, f"--compare={NODE}", "--timeout=4", "--answer", status=65).stdout.splitlines()[-1]
        (found,) = findings(shop)
        worker.kill()
    assert "blocked" in json.loads(answer)["celery-platform"]["broken"][0]
    assert found[:2] == ("CeleryTasksFailing", "problem")
    assert found[2].startswith("reset_password blocks since release new: ")


@on_redis
@pytest.mark.parametrize("fault", ["retries", pytest.param("dies", marks=pytest.mark.slow)])
def test_attempts_of_one_message_count_once(shop, start, fault):
    with start("new", fault):
        send(shop, 1)
        wait_for("the dead letter", lambda: "stored as a dead letter" in shop.log(), why=shop.log)
    tally = recorded(shop)
    assert (tally.errors > 1, tally.failed_messages) == (True, 1)


@on_redis
def test_soft_limit_error_is_located_in_the_task_code(shop, start):
    with start("new", "blocks"):
        result = shop.producer().send_task("reset_password", [""], soft_time_limit=0.5)
        wait_for("the soft limit", result.ready, why=shop.log)
    assert recorded(shop).error == "SoftTimeLimitExceeded at site/shop.py:17"


@pytest.mark.slow
@on_redis
def test_terminated_gevent_run_is_counted(shop, start):
    with start("new", "blocks", "--pool=gevent"):
        (result,), control = send(shop, 1), shop.producer().control
        wait_for("the start", lambda: (control.inspect([NODE]).active() or {}).get(NODE), why=shop.log)
        cli(shop, "revoke", result.id, "--terminate")
        wait_for("the termination", result.ready, why=shop.log)
    assert recorded(shop).other == 1


@on_redis
def test_release_passes_during_an_outage_that_began_before_it(shop, start):
    with start("old"):
        run(shop, 30)
    with start("old", "raises"):
        run(shop, 2)
    with start("new", "raises"):
        run(shop, 10)
        assert round_trip(shop, f"--compare={NODE}").stderr == ""
        assert [finding[:2] for finding in findings(shop)] == [("CeleryTasksFailing", "warning")]


@on_redis
@pytest.mark.promise("A release kills the processes")
def test_busy_worker_fails_if_its_processes_die(shop, start):
    send(shop, 500)
    with start("new", "dies"):
        shown = round_trip(shop, "--answer", status=1).stdout
    assert "its process died in" in shown
    assert json.loads(shown.splitlines()[-1])["celery-platform"]["silent"] == [NODE]


@pytest.mark.slow
@on_redis
def test_busy_worker_passes_the_round_trip_although_run_records_are_unwritable(shop, start):
    (shop.folder / "runs").touch()
    send(shop, 500, 0.5)
    with start("new"):
        tested = round_trip(shop)
    assert (tested.stdout, tested.stderr, shop.log().count("Cannot record")) == (f"{NODE}: has completed a run\n", "", 1)


@on_redis
def test_worker_with_only_long_tasks_is_reported_as_untested(shop, start):
    send(shop, 1, 600)
    with start("new", "", "--pool=threads") as worker:
        assert f"Warning: {NODE} is untested" in round_trip(shop, "--timeout=4").stderr
        worker.kill()


@on_redis
def test_worker_is_tested_without_a_result_backend(shop, start):
    del shop.environment["CELERY_PLATFORM_RESULT_BACKEND"]
    with start("new"):
        assert round_trip(shop).stdout == f"{NODE}: has completed a run\n"
