"""The playbooks get the number of moved tasks as data, from this version and from released versions."""

import json
import time

import pytest
import redis

from support import REPOSITORY
from support.released_runtime import released_runtime

PROBE = (REPOSITORY / "plugins/module_utils/upgrades/release_probe.py").read_text()
VERSIONS = ["current", pytest.param("601b4d3", marks=pytest.mark.slow), pytest.param("ce70bec", marks=pytest.mark.slow)]


@pytest.fixture(params=VERSIONS)
def query(request, site, redis_url, tmp_path_factory):
    site.write("from celery import Celery\napp = Celery('shop')\n")
    site.set(broker_url=f"{redis_url}/0", queues='["default", "nothing"]', key_prefix="shop:")
    site.producer().send_task("work", queue="nothing")
    if request.param != "current":
        site.environment["PYTHONPATH"] = f"{released_runtime(tmp_path_factory.mktemp('released'), request.param)}:{site.folder}"
    return lambda *words: json.loads(site.run("python", "-c", PROBE, *words, input="\n").stdout.splitlines()[-1])["celery-platform"]


def test_tasks_from_another_broker_are_counted_by_queue(site, redis_url, query):
    site.set(broker_url=f"{redis_url}/2")

    assert query("move-tasks", "--from", f"{redis_url}/0") == {"nothing": 1}
    assert query("move-tasks", "--from", f"{redis_url}/0") == {}


@pytest.mark.parametrize("query", VERSIONS[:2], indirect=True)
def test_tasks_without_a_lease_are_counted(redis_url, query):
    client = redis.Redis.from_url(redis_url)
    client.hset("shop:unacked", "tag", json.dumps([json.loads(client.rpop("shop:nothing")), "", "nothing"]))
    client.zadd("shop:unacked_index", {"tag": time.time()})

    assert query("requeue-legacy") == 1
    assert query("requeue-legacy") == 0
