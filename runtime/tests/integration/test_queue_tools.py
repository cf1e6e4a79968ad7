"""Celery's and kombu's own ways to read and purge a queue work with the key prefix and the restricted users."""

import json

import pytest
import redis

from support.permissions import APPLICATION, PRODUCER, add_redis_user
from support.sites import cli, wait_for

SHOP = """
from celery import Celery
app = Celery("shop")

class Declined(Exception):
    pass

@app.task(name="charge", throws=(Declined,))
def charge(expected):
    raise Declined() if expected else KeyError()
"""
READ = """
from celery_platform.worker import app
for _ in range(3):
    app.send_task("charge")
with app.connection_for_write() as connection:
    channel = connection.default_channel
    print(channel.queue_declare("default", passive=True).message_count)
"""


@pytest.fixture
def shop(site, redis_url):
    site.write(SHOP)
    site.set(key_prefix="shop:", broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    return site


@pytest.mark.parametrize("transport", ["atomic", "kombu"])
def test_application_reads_the_length_and_the_messages(shop, transport):
    shop.set(redis_transport=transport)
    lists = "    print(*(len(channel.client.lrange(key, 0, -1)) for key in ('default', 'shop:default')))"
    assert shop.run("python", "-c", READ + lists).stdout.split() == ["3", "3", "3"]


def test_producer_reads_the_length(shop, redis_url):
    server = redis.Redis.from_url(redis_url)
    add_redis_user(server, PRODUCER, "nopass")
    for name in ("CELERY_PLATFORM_BROKER_URL", "CELERY_PLATFORM_RESULT_BACKEND"):
        shop.environment[name] = shop.environment[name].replace(f"//{APPLICATION}@", f"//{PRODUCER}@")
    server.zadd("shop:scheduled:default", {"due": 1, "future": 2**40})
    assert shop.run("python", "-c", READ + "    print(channel.client.llen('celery'))").stdout == "4\n0\n"


def test_purge_deletes_waiting_and_due_tasks_and_keeps_future_tasks(shop, redis_url):
    server = redis.Redis.from_url(redis_url)
    send = "from celery_platform.worker import app\nfor wait in (0, 1000, 2000): app.send_task('charge', countdown=wait, task_id=str(wait))"
    shop.run("python", "-c", send)
    (earliest,) = server.zrange("shop:scheduled:default", 0, 0)
    server.zadd("shop:scheduled:default", {earliest: 1})
    assert "Purged 2 messages" in shop.run("celery", "-A", "celery_platform.worker:app", "purge", "--force").stdout
    (message,) = server.hvals("shop:scheduled-tasks:default")
    assert b'"id": "2000"' in message
    assert server.zcard("shop:scheduled:default") == 1


@pytest.mark.parametrize("broker", ["redis", pytest.param("rabbitmq", marks=pytest.mark.slow)])
def test_exception_in_throws_is_a_dead_letter_that_monitoring_does_not_count(shop, broker, request):
    if broker == "rabbitmq":
        request.getfixturevalue("restricted_rabbitmq")

    def reasons():
        return {letter["id"]: letter["reason"] for letter in json.loads(cli(shop, "dead-letters", "list", "--json").stdout)}

    shop.run("python", "-c", "from celery_platform.worker import app\nfor id in 'abc': app.send_task('charge', [id != 'c'], task_id=id)")
    with shop.worker("--without-mingle"):
        wait_for("the dead letters", lambda: shop.log().count("was stored as a dead letter") == 3, why=shop.log)
    assert reasons() == {"a": "expected", "b": "expected", "c": "failed"}
    assert [line for line in shop.log().splitlines() if "dead letter: expected" in line and "ERROR" in line] == []

    cli(shop, "dead-letters", "replay", "a")
    counts = json.loads(cli(shop, "queues", "--json", status=1).stdout)
    assert (counts["dead_letters"], counts["queues"][0]["waiting"]) == (1, 1)
    cli(shop, "dead-letters", "purge", "--all", "--reason=expected", "--yes")
    assert reasons() == {"c": "failed"}


@pytest.mark.slow
def test_expected_failure_is_kept_on_a_rabbitmq_that_lacks_its_queue(shop, restricted_rabbitmq, rabbitmq):
    rabbitmq[1]("delete_queue", "expected:dead-letters")
    shop.run("python", "-c", "from celery_platform.worker import app; app.send_task('charge', [True])")
    with shop.worker("--without-mingle"):
        wait_for("the dead letter", lambda: "was stored as a dead letter" in shop.log(), why=shop.log)
    assert "Declined" in cli(shop, "dead-letters", "list", "--reason=expected").stdout


@pytest.mark.parametrize("broker", ["redis", pytest.param("rabbitmq", marks=pytest.mark.slow)])
def test_queue_name_may_contain_colons(shop, broker, request):
    shop.write(f"{SHOP}\n@app.task(name='build')\ndef build():\n    return 'built'")
    shop.set(queues='["default", "build:1"]', rate_limits='{"build": "1/s"}')
    if broker == "rabbitmq":
        request.getfixturevalue("restricted_rabbitmq")
    send = "from celery_platform.worker import app\nfor id in '012': "
    send += "app.send_task('build', queue='build:1', task_id=id, countdown=int(id) // 2)"
    shop.run("python", "-c", send)
    if broker == "redis":
        cli(shop, "backlog", "set-aside", "build", "--yes")
        assert "build:1" in cli(shop, "backlog", "list").stdout
        cli(shop, "backlog", "replay", "build", "--yes")
    app = shop.producer()
    with shop.worker("--queues=build:1", "--without-mingle"):
        assert [app.AsyncResult(id).get(timeout=60) for id in "012"] == ["built"] * 3
