"""Stops, lost connections and crashes neither delay nor duplicate a worker's tasks."""

import os
import signal

import pytest
import redis

from support.busy_site import BusySite
from support.shop import use_broker
from support.sites import wait_for
from support.targets import only_in_test_all


@pytest.fixture
def shop(request, site, redis_url):
    use_broker(request, site, redis_url)
    site.set(prefetch_multiplier="4")
    return BusySite(site)


def on_brokers(pools, always):
    cases = [(broker, pool) for broker in ("redis", "rabbitmq") for pool in pools]
    marked = [pytest.param(*case, marks=() if case in always else only_in_test_all) for case in cases]
    return pytest.mark.parametrize(("shop", "pool"), marked, indirect=["shop"])


on_redis = pytest.mark.parametrize("shop", ["redis"], indirect=True)


def prefetch(shop, pool):
    shop.send("block", "long")
    shop.wait_for("long")
    shop.send("note", "a", "b")
    shop.send("note", "c", queue="mail")
    if pool != "solo":
        shop.wait_for_log("] received", 4)


def disconnect(shop, request):
    if shop.app.conf.broker_url.startswith("redis"):
        server = redis.Redis.from_url(request.getfixturevalue("redis_url"))
        server.client_kill_filter(user="shop")
    else:
        request.getfixturevalue("rabbitmq")[1]("close_all_connections", "maintenance")
    shop.wait_for_log("Connected to", 2)


@on_brokers(["prefork", "threads", "gevent", "solo"], always=[("redis", "threads"), ("rabbitmq", "prefork")])
def test_graceful_stop_returns_unstarted_tasks_without_counting(shop, pool):
    shop.site.set(max_runs="1")
    with shop.worker(pool) as worker:
        prefetch(shop, pool)
        worker.terminate()
        if pool == "solo":
            shop.wait_for_log("Warm shutdown")
            shop.unblock()
            worker.wait(60)
        # Celery checks for a shutdown between iterations of its event loop. With the solo pool, an iteration can run two tasks.
        returned = {(2, 1), (1, 1), (2, 0)} if pool == "solo" else {(2, 1)}
        wait_for("the returned tasks", lambda: (shop.waiting(), shop.waiting("mail")) in returned, why=shop.site.log)
        with shop.worker("solo", "two"):
            shop.wait_for("a", "b", "c")
        shop.unblock()
        assert worker.wait(60) == 0
    assert [name for name in shop.ran() if name != "c"] == ["long", "a", "b"]
    assert (shop.waiting(), shop.waiting("mail"), shop.dead_letters()) == (0, 0, [])


@on_brokers(["prefork", "threads", "gevent"], always=[("redis", "threads")])
def test_lost_connection_does_not_duplicate_unstarted_tasks(shop, pool, request):
    with shop.worker(pool):
        prefetch(shop, pool)
        disconnect(shop, request)
        shop.unblock()
        shop.wait_for("a", "b", "c")
        # On RabbitMQ, the copy of a redelivered task can come after the first of these.
        for name in ("next", "last"):
            shop.send("note", name)
            shop.wait_for(name)
    assert [shop.ran().count(name) for name in "abc"] == [1, 1, 1]


@only_in_test_all
@on_redis
def test_lost_connection_does_not_duplicate_a_task_that_a_process_has_received(shop, request):
    pids = shop.site.folder / "pids"
    with shop.worker("prefork"):
        process = int(wait_for("the pool process", lambda: pids.exists() and pids.read_text()))
        os.kill(process, signal.SIGSTOP)
        try:
            shop.send("note", "a")
            shop.wait_for_log("] received")
            # The event loop has written the task to the process by the time that it replies.
            wait_for("a reply", lambda: shop.app.control.ping(timeout=5, limit=1))
            disconnect(shop, request)
        finally:
            os.kill(process, signal.SIGCONT)
        shop.send("note", "last")
        shop.wait_for("last")
    assert shop.ran() == ["a", "last"]
    assert not redis.Redis.from_url(request.getfixturevalue("redis_url")).hlen("shop:unacked")


@only_in_test_all
@on_redis
def test_stop_after_a_reconnect_returns_the_tasks_in_the_pool_buffer(shop, request):
    with shop.worker("prefork") as worker:
        prefetch(shop, "prefork")
        disconnect(shop, request)
        shop.wait_for_log("] received", 7)
        worker.terminate()
        wait_for("the returned tasks", lambda: shop.waiting() + shop.waiting("mail") == 3, why=shop.site.log)
        shop.unblock()
    assert shop.ran() == ["long"]


@on_redis
@only_in_test_all
def test_task_of_a_killed_worker_runs_before_the_backlog_on_a_full_redis(shop, redis_url):
    shop.site.set(lease="3", prefetch_multiplier="1")
    server = redis.Redis.from_url(redis_url)
    shop.send("block", "killed", "other")
    shop.send("note", "a", "b")
    with shop.worker("solo") as worker:
        shop.wait_for("killed")
        worker.kill()
    with shop.worker("threads"):
        wait_for("the redelivery", lambda: "other" in shop.ran() and shop.waiting() == 3, why=shop.site.log)
        server.config_set("maxmemory", 1)
        try:
            shop.unblock()
            shop.wait_for("b")
        finally:
            server.config_set("maxmemory", 0)
    assert shop.ran() == ["killed", "other", "killed", "a", "b"]


@only_in_test_all
@on_redis
def test_poison_task_keeps_its_place_until_it_is_a_dead_letter(shop):
    shop.site.set(prefetch_multiplier="1")
    shop.send("crash", "poison")
    shop.send("note", "a")
    with shop.worker("prefork"):
        wait_for("the backlog", lambda: "a" in shop.ran(), seconds=90, why=shop.site.log)
    assert shop.ran() == ["poison"] * 3 + ["a"]
    assert "stored as a dead letter: worker-lost" in shop.site.log()
