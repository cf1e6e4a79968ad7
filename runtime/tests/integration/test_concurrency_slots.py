"""The slots of concurrency limits and their keeper, against a real Redis but without workers."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from celery_platform._resilience import concurrency_limits, slot_keeper, slot_store
from celery_platform._resilience.concurrency_limits import ConcurrencyLimits
from celery_platform._resilience.slot_files import SlotDirectory
from celery_platform._resilience.slot_keeper import Keeper
from celery_platform._resilience.slot_store import Holder, SlotStore
from celery_platform.exceptions import SlotsUnavailable, TaskDeferred
from celery_platform.settings import Settings
from helpers.sentinels import MASTER, Servers
from helpers.sites import free_port, wait_for
from helpers.targets import only_in_test_all

HOLDERS, EVICTIONS, PACING = (f"shop:concurrency:x:{name}" for name in ("holders", "evictions", "pacing"))


def settings_for(url: str, slots: int = 1, **others: Any) -> Settings:
    return Settings(application="x", broker_url=url, key_prefix="shop:", concurrency_limits={"x": slots}, **others)


def holder(id: str) -> str:
    return Holder.new(id, "x", "worker").encode()


def held_by(store: SlotStore) -> list[str]:
    return [found.id for found, _ in store.holders("x")]


@pytest.fixture
def settings(redis_url: str) -> Settings:
    return settings_for(redis_url.replace("//", "//shop@"))


@pytest.fixture
def server(redis_url: str) -> redis.Redis:
    return redis.Redis.from_url(redis_url)


@pytest.fixture
def directory(tmp_path: Path) -> SlotDirectory:
    """A directory whose keeper is this process."""
    directory = SlotDirectory(tmp_path / "slots")
    directory.create()
    directory.register_keeper()
    return directory


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    with Servers(tmp_path) as servers:
        yield servers


def test_each_run_of_a_task_id_needs_its_own_slot(settings: Settings) -> None:
    store, runs = SlotStore(settings_for(settings.broker_url, 2)), [holder("same") for _ in range(3)]
    assert [store.take("x", run, 300).taken for run in runs] == [True, True, False]
    for _ in range(2):
        store.release("x", [runs[0]])
    assert store.used("x") == 1
    assert store.take("x", runs[2], 300).taken


def test_expired_holder_is_evicted_only_after_a_grace_period(settings: Settings, server: redis.Redis) -> None:
    store, first = SlotStore(settings), holder("first")
    store.take("x", first, 300)
    # As after a long outage of Redis.
    server.zadd(HOLDERS, {first: 1})
    assert store.used("x") == 0
    assert [store.take("x", holder("second"), 300).taken for _ in range(2)] == [False, False]
    store.renew("x", [first])
    assert (store.used("x"), server.hlen(EVICTIONS)) == (1, 0)

    server.zadd(HOLDERS, {first: 1})
    server.hset(EVICTIONS, first, "1")
    attempt = store.take("x", holder("second"), 300)
    assert (attempt.taken, [lost.id for lost in attempt.evicted], held_by(store)) == (True, ["first"], ["second"])


def test_renewal_restores_a_slot_that_redis_has_lost(settings: Settings, server: redis.Redis) -> None:
    store, first = SlotStore(settings), holder("first")
    store.take("x", first, 300)
    server.flushall()
    store.renew("x", [first])
    assert not store.take("x", holder("second"), 300).taken


def test_slots_work_while_the_memory_of_redis_is_full(settings: Settings, server: redis.Redis) -> None:
    store, first = SlotStore(settings), holder("first")
    server.config_set("maxmemory", 1)
    try:
        assert store.take("x", first, 300).taken
        store.renew("x", [first])
        store.release("x", [first], 1)
    finally:
        server.config_set("maxmemory", 0)
    assert held_by(store) == []


@pytest.mark.parametrize(("duration", "spread"), [(0, 2), (1, 24), (3600, 60)])
def test_attempts_of_waiting_tasks_are_spread_by_the_run_time(settings: Settings, server: redis.Redis, duration: int, spread: int) -> None:
    store, start = SlotStore(settings), server.time()[0]
    store.release("x", [], duration)
    store.take("x", holder("first"), 300)
    countdowns = [store.take("x", holder("waiting"), 300).countdown or 0 for _ in range(50)]
    assert float(server.hget(PACING, "attempt")) >= start + spread
    assert 1 <= countdowns[0] <= 5
    assert max(countdowns) <= 65


def test_tasks_beyond_the_schedule_back_off(settings: Settings, server: redis.Redis, directory: SlotDirectory) -> None:
    limits = ConcurrencyLimits(settings, directory, 300)
    with limits.slot("x", Holder.new("first", "x", "worker")):
        server.hset(PACING, "attempt", str(server.time()[0] + 1000))
        for previous, least, most in ((0, 150, 300), (400, 400, 800), (3600, 1800, 3600)):
            with pytest.raises(TaskDeferred) as deferred, limits.slot("x", Holder.new("waiting", "x", "worker"), previous):
                pytest.fail("ran without a slot")
            assert least <= deferred.value.countdown <= most
        assert len(list(directory.path.iterdir())) == 1
    assert server.zcard(HOLDERS) == 0


def test_task_is_deferred_without_a_keeper(settings: Settings, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(TaskDeferred), ConcurrencyLimits(settings, SlotDirectory(tmp_path), 300).slot("x", Holder.new("1", "x", "worker")):
        pytest.fail("ran without a keeper")
    assert "slot keeper is not running" in caplog.text


def test_outage_defers_tasks_and_leaves_a_bounded_number_of_files(directory: SlotDirectory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(concurrency_limits, "RECOVERY", 0)
    monkeypatch.setattr(slot_keeper, "MAX_UNRELEASED", 2)
    settings = settings_for(f"redis://127.0.0.1:{free_port()}")
    limits = ConcurrencyLimits(settings, directory, 300)
    for _ in range(4):
        with pytest.raises(TaskDeferred, match="cannot be checked"), limits.slot("x", Holder.new("1", "x", "worker")):
            pytest.fail("ran without Redis")
    Keeper(settings, directory).scan()
    assert len(list(directory.path.iterdir())) == 2


def test_malformed_holder_is_listed_with_empty_fields(settings: Settings, server: redis.Redis) -> None:
    server.zadd(HOLDERS, {b"\xff": 1, "7": 1, '["a", "b", "c", 1e300, "d"]': 1, holder("x" * 1000): 1})
    assert held_by(SlotStore(settings)) == ["", "", "", "x" * 255]


@only_in_test_all
def test_slot_that_no_replica_confirms_is_not_used(servers: Servers, directory: SlotDirectory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slot_store, "CONFIRM_TIMEOUT", 1)
    master = servers.redis()
    replica = servers.redis(replica_of=master)
    settings = settings_for(f"redis://127.0.0.1:{master}")
    os.kill(servers.running[replica].pid, signal.SIGSTOP)
    with pytest.raises(TaskDeferred) as deferred, ConcurrencyLimits(settings, directory, 300).slot("x", Holder.new("1", "x", "worker")):
        pytest.fail("ran without a confirmation")
    assert "0 of 1 replicas" in str(deferred.value.__cause__)
    assert held_by(SlotStore(settings)) == ["1"]
    Keeper(settings, directory).scan()
    assert held_by(SlotStore(settings)) == []


@only_in_test_all
def test_confirm_replicas_applies_only_to_the_broker_server(redis_url: str) -> None:
    elsewhere = settings_for(f"redis://127.0.0.1:{free_port()}/0", result_backend=f"{redis_url}/1", confirm_replicas=1)
    assert SlotStore(elsewhere).take("x", holder("1"), 300).taken
    with pytest.raises(SlotsUnavailable, match="0 of 1 replicas"):
        SlotStore(settings_for(f"{redis_url}/0", result_backend=f"{redis_url}/2", confirm_replicas=1)).take("x", holder("1"), 300)


@only_in_test_all
def test_slot_survives_a_sentinel_failover(servers: Servers, directory: SlotDirectory) -> None:
    master = servers.redis()
    replica = servers.redis(replica_of=master)
    sentinels = [servers.sentinel(master) for _ in range(3)]
    settings = settings_for(";".join(f"sentinel://127.0.0.1:{port}/0" for port in sentinels), sentinel_master=MASTER)
    store = SlotStore(settings)

    def attempt() -> slot_store.Attempt | None:
        try:
            return store.take("x", holder("second"), 300)
        except SlotsUnavailable:
            return None

    for client in map(servers.client, sentinels):
        wait_for("the Sentinels", lambda client=client: client.sentinel_slaves(MASTER) and len(client.sentinel_sentinels(MASTER)) == 2)
    with ConcurrencyLimits(settings, directory, 300).slot("x", Holder.new("first", "x", "worker")):
        servers.kill(master)
        assert not wait_for("the new master", attempt).taken
        assert servers.client(replica).zcard(HOLDERS) == 1
    Keeper(settings, directory).scan()
    assert held_by(store) == []
