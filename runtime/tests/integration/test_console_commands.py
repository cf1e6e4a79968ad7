"""The commands that `celery-stack console` is built on, on real brokers and as the application's restricted user."""

import itertools
import json
import time
from dataclasses import replace
from datetime import UTC, datetime

import pytest
import redis

from celery_platform._brokers.lanes import Lane
from celery_platform._brokers.pauses.model import Pause
from celery_platform._brokers.pauses.rabbitmq_store import EXCHANGE
from celery_platform._brokers.rabbitmq import browsing, held
from celery_platform._core.text import PURGED_LINE
from celery_platform._dead_letters.rabbitmq_store import RabbitStore
from support.shop import SHOP, letter, shop, store_of
from support.sites import cli, wait_for
from support.targets import on_redis_first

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


def schedule(site, *ids):
    site.run("python", "-c", f"from celery_platform.worker import app\nfor id in {ids}: app.send_task('works', task_id=id, countdown=9000)")


def iso(seconds):
    return datetime.fromtimestamp(int(seconds), UTC).isoformat()


@on_redis
def test_batch_imports_the_application_once_and_reports_each_status(shop):
    shop.write(SHOP + "\nran('import')\nprint('no line break', end='')")

    answers = batch(shop, "backlog totals", "dead-letters show absent", "absent")

    assert [answer["rc"] for answer in answers] == [0, 1, 2]
    assert "no dead letter absent" in answers[1]["stderr"]
    assert (shop.folder / "ran").read_text().split() == ["import"]


def test_dead_letters_are_grouped_and_replay_skips_failures_after_the_cutoff(shop):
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
    schedule(shop, "later")

    (queue,) = documents(shop, "backlog totals")[0]["queues"]

    assert (queue["waiting"], queue["scheduled"], queue["oldest_seconds"] // 1000) == (3, 1, 5)


@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_totals_deliver_nothing_and_do_not_miscount_dead_letters_that_are_being_listed(shop):
    app = shop.producer()
    store = RabbitStore(app)
    for id in "abc":
        store.add(letter(id))
    # `pause` itself would deliver its message once.
    store.publish(Pause(1).encode(), exchange=EXCHANGE.name, routing_key="default", content_type="application/json")
    store.publish(held.name_of(Lane("default", "works")), exchange=held.EXCHANGE, routing_key=held.INDEX, content_type="text/plain")

    found = documents(shop, *["backlog totals"] * 3)
    with app.connection_for_write() as connection:
        with connection.channel() as channel:
            assert channel.basic_get(held.INDEX).headers["x-delivery-count"] == 1
        messages = [connection.default_channel.basic_get(name) for name in ("paused:default", *["dead-letters"] * 3)]
        found += documents(shop, "backlog totals")

    assert [message.delivery_info["redelivered"] for message in messages] == [False] * 4
    assert [(totals["dead_letters"], bool(totals["queues"][0]["paused"])) for totals in found] == [(3, True)] * 3 + [(None, True)]


@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_listing_keeps_the_order_of_the_queue(shop, monkeypatch):
    monkeypatch.setattr(browsing, "MIN_BATCH", 1)
    store, ids = RabbitStore(shop.producer()), [*map(str, range(2 * browsing.MAX_CONSUMERS - 1))]
    for id in ids:
        store.add(letter(id))

    assert [len(store.list()) for _ in range(2)] == [len(ids)] * 2
    # A slow listing does not keep others waiting.
    assert [store.get(found.id).id for found in itertools.islice(store.each(), 1)] == ["0"]

    with store.app.connection_for_read() as connection:
        fetched = []
        browsing.Snapshot(store.queue(connection.channel()), fetched.append)
        assert [store.read(message.body).id for message in fetched] == ids
        # The lock and the confirmation of removals rely on this.
        with store.app.connection_for_read() as other:
            assert other.default_channel.queue_declare("dead-letters", passive=True).consumer_count == browsing.MAX_CONSUMERS
    assert store.remove([ids.pop(20), ids.pop(3)]) == 2
    assert {found.id for found in store.list()} == {*ids}


@on_redis
def test_revoke_cancels_a_scheduled_task_without_a_worker(shop):
    app = shop.producer()
    cancelled, kept = app.AsyncResult("cancelled"), app.AsyncResult("kept")
    schedule(shop, cancelled.id, kept.id)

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


def changed(site, *words):
    return cli(site, "backlog", *words, "--yes", "--json")


@on_redis
@pytest.mark.parametrize("verb", ["delete", "replay"])
def test_set_aside_tasks_that_arrive_after_the_count_stay(shop, verb):
    schedule(shop, "a", "b", "c")
    changed(shop, "set-aside", "works")
    (row,) = documents(shop, "backlog list")[0]["set_aside"]
    schedule(shop, "later", "latest")
    changed(shop, "set-aside", "works")

    done = changed(shop, verb, "works", f"--counted={json.dumps(row['counted'])}")

    assert (json.loads(done.stdout)["count"], done.stderr) == (3, "Tasks affected: 3, named works (3)\n")
    totals, *tasks = documents(shop, "backlog totals", "task later", "task latest")
    assert (totals["queues"][0]["set_aside"], [task["state"] for task in tasks]) == (2, ["set-aside"] * 2)


@on_redis
def test_tasks_that_are_sent_after_the_count_are_not_set_aside(shop):
    schedule(shop, "a", "b")
    (row,) = documents(shop, "backlog count")[0]["tasks"]
    schedule(shop, "later")

    assert json.loads(changed(shop, "set-aside", "works", f"--counted={row['counted']}").stdout)["count"] == 2
    assert documents(shop, "task later")[0]["state"] == "scheduled"


@on_redis_first("shop")
def test_revoked_task_is_not_reported_as_waiting(shop):
    shop.run("python", "-c", "from celery_platform.worker import app\nfor id in 'ab': app.send_task('works', task_id=id)")

    cli(shop, "revoke", "a")

    assert [task["state"] == "revoked" for task in documents(shop, "task a", "task b")] == [True, False]


def test_text_in_any_script_is_kept_in_reasons_and_errors(shop):
    text = "障害対応\u3000می\u200cرود\u00a0👩\u200d💻"
    store_of(shop.producer()).add(letter(message=f"{text}\u202e"))

    cli(shop, "pause", "default", "--reason", text)

    assert text in cli(shop, "resume", "default").stdout
    assert f"{text}\N{REPLACEMENT CHARACTER}" in cli(shop, "dead-letters", "show", "1").stdout


@on_redis
def test_large_dead_letters_are_read_in_small_replies_and_a_lookup_reads_only_one(shop, redis_url):
    store, server, size = store_of(shop.producer()), redis.Redis.from_url(redis_url), 200_000
    for number in range(20):
        small = letter(str(number))
        store.add(replace(small, original=replace(small.original, body=b"x" * size)))

    def sent(read):
        before = server.info("stats")["total_net_output_bytes"]
        read()
        return server.info("stats")["total_net_output_bytes"] - before

    assert sent(lambda: next(store.each())) < 3 * size
    assert sent(lambda: cli(shop, "dead-letters", "purge", "7", "--yes")) < 2 * size
    assert len(store.list()) == 19


@on_redis
def test_purge_reports_the_ids_that_its_filters_have_selected(shop):
    store = store_of(shop.producer())
    for id, exception in (("a", "KeyError"), ("kept", "OSError"), ("b", "KeyError")):
        store.add(letter(id, exception=exception))

    assert f'{PURGED_LINE}["a", "b"]' in cli(shop, "dead-letters", "purge", "--all", "--exception=KeyError", "--yes").stderr.splitlines()


@on_redis
def test_later_tasks_without_a_sent_time_are_not_set_aside(shop, redis_url):
    def send_like_plain_celery(*ids):
        shop.run("python", "-c", f"from celery_platform.worker import app\nfor id in {ids}: app.send_task('works', task_id=id)")
        server = redis.Redis.from_url(redis_url)
        (queue,) = server.scan_iter("*default", _type="list")
        for index, message in enumerate(map(json.loads, server.lrange(queue, 0, len(ids) - 1))):
            del message["sent-at"]
            server.lset(queue, index, json.dumps(message))

    send_like_plain_celery("a", "b")
    (row,) = documents(shop, "backlog count")[0]["tasks"]
    send_like_plain_celery("c", "d", "e")

    assert json.loads(changed(shop, "set-aside", "works", f"--counted={json.dumps(row['counted'])}").stdout)["count"] == 2
    assert [task["state"] for task in documents(shop, "task a", "task b", "task c")] == ["set-aside", "set-aside", "queued"]


@on_redis
def test_dead_letter_that_failed_after_the_count_is_reported_as_skipped(shop):
    store_of(shop.producer()).add(letter())

    (answer,) = batch(shop, f"dead-letters purge 1 --yes --until={iso(1)}")

    assert (answer["rc"], "may have failed again" in answer["stderr"]) == (1, True)
