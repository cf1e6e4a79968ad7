"""`celery-platform task` on real brokers, as the application's restricted user."""

import json
import time
from itertools import chain
from types import SimpleNamespace

import pytest
import redis
from celery import Celery

from celery_platform._brokers.redis.backlog import RedisBacklog
from celery_platform._brokers.redis.search import Search
from celery_platform._brokers.redis.set_aside import SetAsideStore
from celery_platform._brokers.redis.walking import PAGE
from celery_platform._operations import task_lookup
from celery_platform.settings import QueueSetting, Settings
from support.shop import SHOP, shop
from support.sites import cli, wait_for
from support.targets import only_in_test_all

__all__ = ["shop"]

BLOCKS = """
@app.task(name="blocks")
def blocks():
    ran("blocks")
    while not fixed():
        time.sleep(0.05)
"""


def message(id, task="works", **headers):
    return json.dumps({"body": "", "headers": {"task": task, "id": id, **headers}, "properties": {}})


def test_search_finds_a_task_in_every_place(redis_url):
    client = redis.Redis.from_url(redis_url)
    store = SetAsideStore(client, "shop:")
    others = [message(f"other-{number}", parent_id="absent") for number in range(3 * PAGE)]
    client.lpush("shop:default", message("queued"), b"absent, and no JSON", message("aside", "flood"), *others, message('é "quoted"'))
    for tag, score in ({"scheduled": 2e9, "held": -10} | {f"later-{number}": 3e9 for number in range(PAGE + 1)}).items():
        client.zadd("shop:scheduled:default", {tag: score})
        client.hset("shop:scheduled-tasks:default", tag, message(tag))
    client.zadd("shop:unacked_index", {"tag": 1, "acknowledged": 1})
    client.hset("shop:unacked", "tag", f'[{message("reserved")},"","default"]')
    list(RedisBacklog(store).set_aside("default", "flood"))

    def state(id):
        found = Search(store, id).reserved() or next(Search(store, id).waiting(["default"]), None)
        return found and (found.state, found.queue, found.due)

    assert state("queued") == state('é "quoted"') == ("queued", "default", None)
    assert state("scheduled") == ("scheduled", "default", 2e9)
    assert state("held") == ("held", "default", None)
    assert state("aside") == ("set-aside", "default", None)
    assert state("reserved") == ("reserved", "default", None)
    assert state("absent") is None


def look_up(site, id):
    return json.loads(cli(site, "task", id, "--json").stdout)


def test_every_command_of_a_search_reads_a_bounded_page(site, redis_url):
    site.set(broker_url=f"{redis_url}/0", key_prefix="shop:", queues='["default"]')
    site.write(SHOP)
    server = redis.Redis.from_url(redis_url)
    tasks = {f"task-{number}": message(f"task-{number}") for number in range(3 * PAGE)}
    server.lpush("shop:default", *tasks.values())
    server.zadd("shop:scheduled:default", dict.fromkeys(tasks, 3e9))
    server.hset("shop:scheduled-tasks:default", mapping=tasks)
    settings = server.config_get("slowlog-*")
    server.config_set("slowlog-max-len", 100_000, "slowlog-log-slower-than", 0)
    server.slowlog_reset()
    try:
        assert look_up(site, "absent")["state"] == "unknown"
        # The log has the commands of a script just before the script.
        commands = [entry["command"].decode().split() for entry in sorted(server.slowlog_get(100_000), key=lambda entry: entry["id"])]
    finally:
        server.config_set(*chain(*settings.items()))

    messages, pages = 0, []
    for name, *arguments in commands:
        assert name not in ("KEYS", "HGETALL", "HKEYS", "HVALS", "LPOS", "LREM")
        if "BYSCORE" in name or "BYSCORE" in arguments:
            assert "LIMIT" in arguments, arguments
        # The index of set-aside tasks has one member per task name.
        elif name in ("LRANGE", "ZRANGE") and "set-aside" not in arguments[0]:
            assert 0 <= int(arguments[2]) - int(arguments[1]) < 16 * PAGE, arguments
        messages += int(arguments[2]) - int(arguments[1]) + 1 if name == "LRANGE" else name == "HGET"
        if name == "EVALSHA":
            pages, messages = [*pages, messages], 0
    assert sum(pages) >= 2 * len(tasks)
    # A step through a list also reads the message that marks its position.
    assert max(pages) <= PAGE + 1


@pytest.mark.parametrize(
    ("stored", "state", "meaning"),
    [("FAILURE", "undetermined", "a replay of it may be waiting"), ("REVOKED", "revoked", "a later task with this ID may")],
)
def test_task_that_may_still_wait_is_not_reported_as_ended_on_rabbitmq(monkeypatch, stored, state, meaning):
    app = Celery(broker="memory://", backend="cache+memory://", set_as_current=False)
    app.backend.store_result("7", ValueError("no stock"), stored)
    app.control.inspect = lambda **_: SimpleNamespace(query_task=lambda _: None)
    monkeypatch.setattr(task_lookup, "_all_workers", lambda *_: None)
    monkeypatch.setattr(task_lookup, "stored_revokes", lambda *_: {})

    found = task_lookup.look_up(app, Settings(application="shop:app", broker_url="amqp://broker"), {}, "7")

    assert (found["result_state"], found["state"]) == (stored, state)
    assert meaning in found["meaning"]


@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_lookup_waits_only_while_a_consumer_has_not_replied(shop):
    app = shop.producer()
    settings = Settings(application="shop:app", broker_url="amqp://broker", queues=[QueueSetting("default")])
    with shop.worker("--queues=default"):
        workers = wait_for("the roll call", lambda: task_lookup._all_workers(app, settings))
        started = time.monotonic()
        assert task_lookup.at_worker(app, "7", workers) is None
        assert time.monotonic() - started < task_lookup.REPLY_TIMEOUT

        with app.connection_for_read() as silent_worker:
            silent_worker.default_channel.basic_consume("default", callback=print)
            assert task_lookup._all_workers(app, settings) is None


@only_in_test_all
def test_task_is_followed_from_its_queue_to_its_end(shop, request):
    on_redis = request.node.callspec.params["shop"] == "redis"
    shop.write(SHOP + BLOCKS)
    app = shop.producer()
    failing = app.send_task("fails", ["s3cret"])
    blocking = app.send_task("blocks")

    assert look_up(shop, failing.id)["state"] == ("queued" if on_redis else "undetermined")
    assert look_up(shop, "never-sent")["state"] == ("unknown" if on_redis else "undetermined")
    with shop.worker("--queues=default"):
        wait_for("the start", lambda: (shop.folder / "ran").exists() and "blocks" in (shop.folder / "ran").read_text())
        running, dead = look_up(shop, blocking.id), look_up(shop, failing.id)
        (shop.folder / "fixed").touch()
        blocking.get(timeout=30)

    assert (running["state"], running["task"], running["worker"][:7], "started" in running) == ("running", "blocks", "celery@", True)
    assert dead.items() >= {"state": "dead", "task": "fails", "attempts": 1, "error": "ValueError: no stock"}.items()
    assert "s3cret" not in json.dumps(dead)
    assert look_up(shop, blocking.id).items() >= {"state": "finished", "result_state": "SUCCESS"}.items()
