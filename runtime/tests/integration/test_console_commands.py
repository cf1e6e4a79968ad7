"""The commands that `celery-stack console` is built on, on real brokers and as the application's restricted user."""

import json
import time
from contextlib import closing
from datetime import UTC, datetime

import pytest
import redis

from celery_platform._brokers.pauses.model import Pause
from celery_platform._brokers.pauses.rabbitmq_store import RabbitPauses
from celery_platform._dead_letters.rabbitmq_store import RabbitStore
from support.shop import SHOP, letter, shop, store_of
from support.sites import cli, wait_for

__all__ = ["shop"]

on_redis = pytest.mark.parametrize("shop", ["redis"], indirect=True)
BLOCKS = """
@app.task(name="blocks")
def blocks():
    ran("blocks")
    while not fixed():
        time.sleep(0.05)
"""


def batch(site, *commands):
    lines = "".join(json.dumps({"id": id, "arguments": command.split()}) + "\n" for id, command in enumerate(commands))
    answers = [json.loads(line)["celery-platform"] for line in cli(site, "batch", input=lines).stdout.splitlines() if "celery-" in line]
    return sorted(answers, key=lambda answer: answer["id"])


def documents(site, *commands):
    answers = batch(site, *(f"{command} --json" for command in commands))
    assert [answer["rc"] for answer in answers] == [0] * len(commands), answers
    return [json.loads(answer["stdout"]) for answer in answers]


def iso(seconds):
    return datetime.fromtimestamp(int(seconds), UTC).isoformat()


@on_redis
def test_batch_imports_the_application_once_and_reports_each_status(shop):
    shop.write(SHOP + "\nran('import')\nprint('no line break', end='')")

    answers = batch(shop, "backlog totals", "dead-letters show absent", "absent")

    assert [answer["rc"] for answer in answers] == [0, 1, 2]
    assert "no dead letter absent" in answers[1]["stderr"]
    assert (shop.folder / "ran").read_text().split() == ["import"]


def test_dead_letters_are_grouped_and_only_counted_failures_are_replayed(shop):
    store, now = store_of(shop.producer()), int(time.time()) + 0.5
    for id, exception, age in (("--all", "KeyError", 30), ("other", "OSError", 20), ("b", "KeyError", 10), ("again", "KeyError", 0)):
        store.add(letter(id, exception=exception, failed=now - age, traceback=f"trace of {id}"))

    listed, filtered = documents(shop, "dead-letters groups", "dead-letters groups --exception=OSError")
    run = cli(shop, "dead-letters", "replay", "--stdin", f"--until={iso(now - 10)}", input='["--all", "b", "again"]', status=1)

    first, second = listed["groups"]
    assert first.items() >= {"count": 3, "first": iso(now - 30), "last": iso(now), "traceback": "trace of again"}.items()
    assert filtered["groups"] == [second]
    assert "s3cret" not in json.dumps(listed)
    assert "2 replayed" in run.stdout
    assert [kept.id for kept in store.list()] == ["other", "again"]
    steps = []
    assert (store.replay(["other"], steps.append), store.remove(["again", "absent"], steps.append), steps) == (1, 1, [1, 1])


@on_redis
def test_totals_have_the_oldest_wait_of_all_priorities(shop, redis_url):
    app = shop.producer()
    app.send_task("works", priority=9)
    server = redis.Redis.from_url(redis_url)
    (key,) = server.scan_iter(_type="list")
    server.rpush(key, json.dumps(json.loads(server.lindex(key, 0)) | {"sent-at": time.time() - 5000}))
    app.send_task("works", priority=0)
    store_of(app).send(letter().original, delay=9000)

    (queue,) = documents(shop, "backlog totals")[0]["queues"]

    assert (queue["waiting"], queue["scheduled"], queue["oldest_seconds"] // 1000) == (3, 1, 5)


@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_totals_deliver_nothing_and_count_dead_letters_that_are_being_listed(shop):
    app = shop.producer()
    store = RabbitStore(app)
    for id in "abc":
        store.add(letter(id))
    with closing(RabbitPauses(app)) as pauses:
        pauses.add("default", Pause(1, "admin", "testing"))

    found = documents(shop, "backlog totals")
    with app.connection_for_write() as connection:
        messages = [connection.default_channel.basic_get(name) for name in ("paused:default", *["dead-letters"] * 3)]
        found += documents(shop, "backlog totals")

    assert [message.delivery_info["redelivered"] for message in messages] == [False] * 4
    assert [(totals["dead_letters"], bool(totals["queues"][0]["paused"])) for totals in found] == [(3, True)] * 2


@on_redis
def test_revoke_cancels_a_scheduled_task_without_a_worker(shop):
    app = shop.producer()
    cancelled, kept = app.AsyncResult("cancelled"), app.AsyncResult("kept")
    for task in (cancelled, kept):
        store_of(app).send(letter(task.id).original, delay=9000)

    documents(shop, f"revoke {cancelled.id}", f"revoke {kept.id} --dry-run")

    assert [task["id"] for task in documents(shop, "scheduled list")[0]] == [kept.id]
    assert (cancelled.state, kept.state) == ("REVOKED", "PENDING")


@pytest.mark.slow
def test_revoke_stops_waiting_and_running_tasks_and_refuses_a_dead_letter(shop):
    shop.write(SHOP + BLOCKS)
    app = shop.producer()
    store_of(app).add(letter("dead"))
    with shop.worker("--concurrency=1"):
        running, waiting, last = app.send_task("blocks"), app.send_task("works"), app.send_task("echo", ["last"])
        wait_for("the task to start", (shop.folder / "ran").exists)
        (worker,) = documents(shop, "workers")[0]["workers"]
        answers = batch(shop, f"revoke {running.id}", "revoke dead", f"revoke {waiting.id}")
        cli(shop, "revoke", running.id, "--terminate")
        last.get(60)

    assert (worker["queues"], worker["concurrency"], [task["id"] for task in worker["running"]]) == (["default"], 1, [running.id])
    assert [answer["rc"] for answer in answers] == [1, 1, 0]
    assert (shop.folder / "ran").read_text().split() == ["blocks"]
    assert (running.state, waiting.state) == ("REVOKED", "REVOKED")
    assert [kept.id for kept in store_of(app).list()] == ["dead"]


@pytest.mark.slow
@on_redis
def test_revoke_fails_if_the_pool_cannot_terminate(shop):
    shop.write(SHOP + BLOCKS)
    with shop.worker("--pool=threads"):
        running = shop.producer().send_task("blocks")
        wait_for("the task to start", (shop.folder / "ran").exists)
        (answer,) = batch(shop, f"revoke {running.id} --terminate")
        (shop.folder / "fixed").touch()

    assert answer["rc"] == 1
    assert "still run" in answer["stderr"]
