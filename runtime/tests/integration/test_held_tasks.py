"""Limits under a backlog, as an application sees them: real workers, the deployed settings and the restricted logins."""

import time
from collections import Counter

import pytest
import redis

from celery_platform._serialization.keyring import generate_key
from support import permissions
from support.brokers import lasting_redis
from support.limited_site import LimitedSite
from support.sentinels import MASTER, Servers
from support.sites import free_port, wait_for
from support.targets import on_redis_first, only_in_test_all
from support.watchers import running

ONE_RUN = ["task_received", "task_prerun", "start", "end", "task_success", "task_postrun"]


@on_redis_first("limited")
def test_held_tasks_run_in_order_without_extra_signals_or_state_changes(limited):
    limited.limit(rate="50/s", slots=1, reset=60)
    limited.file("signals").touch()
    limited.file("block-first").touch()
    with limited.worker("prefork"):
        limited.wait_for(limited.send(1, task_id="first"), "start")
        limited.app.backend.store_result("custom", None, "QUEUED")
        held = limited.send(1, task_id="custom") + limited.send(5, "api.other") + limited.hold(10)
        assert limited.events(held) == []
        assert [limited.app.backend.get_state(id) for id in held] == ["QUEUED"] + ["PENDING"] * 15
        assert limited.counts() == (16, 0, 0)
        assert limited.queue_length() == 16
        limited.file("block-first").unlink()
        held += limited.send(5)
        limited.wait_for(held, "task_postrun")
    # On RabbitMQ, the order between task names is approximate.
    ordered = [id for id in held if limited.app.conf.broker_url.startswith("redis") or "other" not in id]
    assert limited.started(ordered) == ordered
    for id in held:
        assert [event for event, *_ in limited.events([id])] == ONE_RUN
        assert limited.app.backend.get_result(id) == 0


@only_in_test_all
@pytest.mark.parametrize("pools", ["prefork gevent", "threads solo"])
def test_combined_limits_hold_across_pools_queues_and_retries(limited, pools):
    limited.limit(rate="10/s", slots=2, reset=60)
    first, second = pools.split()
    with limited.worker(first, 3), limited.worker(second, 200 if second == "gevent" else 1):
        sent = time.monotonic()
        runs = limited.send(20) + limited.send(10, "api.other", queue="urgent", kwargs={"seconds": 0.5})
        runs += limited.send(5, countdown=2) + limited.send(5, priority=9) + limited.send(5, kwargs={"retries": 2}) * 3
        limited.wait_for(runs)
    assert Counter(limited.started()) == Counter(runs)
    assert limited.most_at_once(runs) == 2
    # A busy machine can only delay a start.
    assert all(earlier <= 1 + 10 * (start - sent) for earlier, start in enumerate(limited.start_times()))
    assert limited.counts() == (0, 0, 0)


@only_in_test_all
def test_encrypted_chord_of_chains_completes(limited):
    limited.limit(rate="20/s", slots=1)
    limited.site.set(encryption="on")
    limited.site.secret(encryption_keys=generate_key())
    code = (
        "import celery, celery_platform.worker; from shop import *\n"
        "result = celery.chord([call.s() | other.s(retries=n % 2) for n in range(6)])(call.s())\n"
        "print(result.get(timeout=120), result.parent.get(timeout=120))"
    )
    with limited.worker("prefork"):
        assert limited.site.run("python", "-c", code).stdout == "0 [0, 1, 0, 1, 0, 1]\n"
    assert (len(limited.started()), limited.most_at_once(limited.started())) == (16, 1)


@only_in_test_all
def test_open_breaker_admits_only_trials_and_other_queues_are_served(limited):
    limited.limit(reset=2)
    limited.file("down").touch()
    with limited.worker("gevent", 50):
        opened = time.monotonic()
        limited.send(1)
        wait_for("the failure", lambda: "dead letter" in limited.site.log())
        held = limited.hold(200)
        limited.wait_for(limited.send(50, "free", queue="urgent") + held[:2])
        trials = limited.started(held)
        assert trials == held[: len(trials)]
        assert len(trials) <= (time.monotonic() - opened) / 2
        limited.file("down").unlink()
        limited.wait_for(held)
    assert sorted(limited.started(held)) == sorted(held)


@only_in_test_all
@pytest.mark.parametrize("pool", ["prefork", "gevent", "solo"])
def test_released_backlog_shares_the_pool(limited, pool):
    limited.limit(rate="1/h")
    with limited.worker():
        held = limited.hold(100)
    urgent = limited.send(100, "free", queue="urgent")
    limited.limit(slots=5)
    with limited.worker(pool, 1):
        limited.wait_for(held + urgent)
    assert 25 <= len(set(limited.started()[:100]) & set(urgent)) <= 75


@only_in_test_all
def test_expired_and_revoked_tasks_spend_no_tokens(limited):
    limited.limit(rate="12/m", slots=1)
    limited.file("block-first").touch()
    with limited.worker():
        limited.wait_for(limited.send(1, task_id="first"), "start")
        # If the revoked or the expired tasks each used a token, the last task would not start before the wait ends.
        revoked, expired = limited.send(40), limited.hold(40, expires=3)
        assert limited.app.control.revoke(revoked, reply=True, limit=1, timeout=60)
        last = limited.hold(1)
        time.sleep(3)
        limited.file("block-first").unlink()
        limited.wait_for(last)
        wait_for("the states", lambda: {limited.app.backend.get_state(id) for id in revoked + expired} == {"REVOKED"}, every=1)
    assert limited.started(revoked + expired) == []
    assert limited.counts()[:2] == (0, 0)


@only_in_test_all
def test_held_tasks_expire_while_the_rate_limit_is_exhausted(limited):
    limited.limit(rate="1/h")
    with limited.worker():
        limited.wait_for(limited.send(1))
        held = limited.hold(5, expires=5)
        wait_for("the expiry", lambda: limited.counts()[:2] == (0, 0), every=3)
    assert limited.started(held) == []


@only_in_test_all
def test_killed_workers_cost_held_tasks_no_attempt(limited):
    limited.limit(slots=1)
    limited.site.set(lease="5", max_runs="1")
    limited.file("block-first").touch()
    with limited.worker() as worker:
        limited.wait_for(limited.send(1, task_id="first"), "start")
        held = limited.hold(20)
        worker.kill()
    with limited.worker():
        limited.wait_for(held)
    assert limited.started(held) == held


@only_in_test_all
def test_full_redis_neither_lifts_a_limit_nor_stops_its_tasks(limited, redis_url):
    limited.limit(rate="5/s", slots=2, reset=60)
    server = redis.Redis.from_url(redis_url)
    with limited.worker():
        limited.command("pause default --reason=test")
        ids = limited.send(40, ignore_result=True)
        server.config_set("maxmemory", 1)
        try:
            limited.command("resume default")
            resumed, before = time.monotonic(), len(limited.started())
            limited.wait_for(ids)
        finally:
            server.config_set("maxmemory", 0)
    assert before < len(ids) <= before + 4 + 5 * (limited.start_times()[-1] - resumed)


@only_in_test_all
def test_outage_of_redis_keeps_a_rate_limit_and_is_reported(site, restricted_rabbitmq, tmp_path):
    site.set(result_backend=f"redis://127.0.0.1:{(port := free_port())}/0")
    limited = LimitedSite(site)
    limited.limit(rate="1/h")
    with limited.worker(), running(site) as metrics:
        with lasting_redis(port, tmp_path):
            limited.wait_for(limited.send(1, ignore_result=True))
            held = limited.send(5, ignore_result=True)
            metrics.wait_for(5, "celery_queue_held", "default")
        metrics.wait_for(1, "celery_limits_suspended", "celery@0")
        limited.wait_for(limited.send(1, "free", ignore_result=True))
        assert limited.started(held) == []
        with lasting_redis(port, tmp_path):
            metrics.wait_for(0, "celery_limits_suspended", "celery@0")
            assert limited.started(limited.hold(3)) == []


@only_in_test_all
def test_held_backlog_survives_a_sentinel_failover(site, tmp_path):
    with Servers(tmp_path) as servers:
        primary = servers.redis()
        replica = servers.redis(replica_of=primary)
        for port in (primary, replica):
            permissions.add_redis_user(servers.client(port), permissions.APPLICATION, "nopass")
        sentinels = [servers.sentinel(primary, down_after=3000) for _ in range(3)]
        states = [servers.client(port).sentinel_master for port in sentinels]
        wait_for(
            "the Sentinels", lambda: all(state(MASTER)["num-other-sentinels"] == 2 and state(MASTER)["num-slaves"] for state in states)
        )
        site.set(broker_url=";".join(f"sentinel://shop@127.0.0.1:{port}/0" for port in sentinels), sentinel_master=MASTER)
        limited = LimitedSite(site)
        limited.limit(rate="20/s", slots=2)
        with limited.worker("prefork"), limited.worker("gevent", 20):
            held = limited.hold(400, kwargs={"seconds": 0.1})
            limited.wait_for(held[:20])
            servers.kill(primary)
            assert len(limited.started(held)) < len(held)
            limited.wait_for(held)
        # Only a task that was running can lose its acknowledgement.
        assert len(limited.started(held)) <= len(held) + 4
        assert limited.most_at_once(held) == 2
        assert permissions.redis_denials(servers.client(replica)) == []
