"""The reading commands while Redis refuses writes, so that workers cannot be asked."""

import json

import pytest
import redis

from support.shop import shop
from support.sites import cli

__all__ = ["shop"]


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_waiting_task_is_reported_while_redis_lacks_replicas(shop, redis_url, request):
    id, server = shop.producer().send_task("waits").id, redis.Redis.from_url(redis_url)
    request.addfinalizer(lambda: server.config_set("min-replicas-to-write", 0))
    server.config_set("min-replicas-to-write", 1)

    assert json.loads(cli(shop, "task", id, "--json").stdout)["state"] == "queued"
    assert "1 waiting task" in cli(shop, "backlog").stdout
    run = cli(shop, "queues", "--json", status=1)

    assert [(queue["waiting"], queue["consumers"]) for queue in json.loads(run.stdout)["queues"] if queue["waiting"]] == [(1, None)]
    assert "The consumers are not counted: NOREPLICAS" in run.stderr
