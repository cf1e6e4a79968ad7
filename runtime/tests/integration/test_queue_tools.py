"""Celery's and kombu's own ways to read and purge a queue work with the key prefix and the restricted users."""

import pytest
import redis

from support.permissions import APPLICATION, PRODUCER, add_redis_user
from support.sites import cli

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


def test_exception_in_throws_leaves_no_dead_letter(shop):
    app = shop.producer()
    with shop.worker():
        for id in ("expected", "unexpected"):
            assert app.send_task("charge", (id == "expected",), task_id=id).get(timeout=60, propagate=False) is not None
    listed = cli(shop, "dead-letters", "list").stdout
    assert ("KeyError" in listed, "Declined" in listed) == (True, False)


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
