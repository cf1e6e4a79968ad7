"""The playbooks get the number of moved tasks as data."""

import json
import time

import pytest
import redis

from support.sites import cli


@pytest.fixture
def query(site, redis_url):
    site.write("from celery import Celery\napp = Celery('shop')\n")
    site.set(broker_url=f"{redis_url}/0", queues='["default", "nothing"]', key_prefix="shop:")
    site.producer().send_task("work", queue="nothing")
    return lambda *words: json.loads(cli(site, *words, "--answer", input="\n").stdout.splitlines()[-1])["celery-platform"]


def test_tasks_from_another_broker_are_counted_by_queue(site, redis_url, query):
    site.set(broker_url=f"{redis_url}/2")

    assert query("move-tasks", "--from", f"{redis_url}/0") == {"nothing": 1}
    assert query("move-tasks", "--from", f"{redis_url}/0") == {}


def test_tasks_without_a_lease_are_counted(redis_url, query):
    client = redis.Redis.from_url(redis_url)
    client.hset("shop:unacked", "tag", json.dumps([json.loads(client.rpop("shop:nothing")), "", "nothing"]))
    client.zadd("shop:unacked_index", {"tag": time.time()})

    assert query("requeue-legacy") == 1
    assert query("requeue-legacy") == 0
