"""A task, a dead letter or a result is deleted only when it is safe elsewhere, or when its limit is exceeded."""

from __future__ import annotations

import time
from contextlib import suppress

import pytest
import redis

from celery_platform._brokers.redis.lua import Script
from celery_platform._dead_letters.redis_store import RedisStore
from support.shop import letter, shop, store_of

__all__ = ["shop"]

on_redis = pytest.mark.parametrize("shop", ["redis"], indirect=True)
on_rabbitmq = pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)


@pytest.mark.parametrize(
    ("script", "keys", "arguments"),
    [
        ("restore", "index tasks wrong wake-up", ["0tag", 0, "message"]),
        ("hold", "index tasks times wrong", ["0tag", 1, "held", "message"]),
        ("set_aside_scheduled", "index tasks groups wrong", ["group", "0tag"]),
        ("release", "index tasks wrong", [0]),
        ("replay_letter", "tasks index wrong wake-up", ["0tag", "message"]),
    ],
)
def test_message_stays_if_its_destination_has_the_wrong_type(redis_url, script, keys, arguments):
    client = redis.Redis.from_url(redis_url)
    client.hset("tasks", "0tag", "message")
    client.zadd("index", {"0tag": 1})
    client.set("wrong", "a string")

    with suppress(redis.ResponseError):
        Script(script).run(client, keys.split(), *arguments)
    assert (client.hget("tasks", "0tag"), client.zcard("index")) == (b"message", 1)

    client.delete("wrong")
    Script(script).run(client, keys.split(), *arguments)
    assert (client.exists("tasks"), client.exists("wrong")) == (0, 1)


@on_redis
def test_dead_letter_of_unknown_age_does_not_expire(shop):
    store = RedisStore(shop.producer(), expire=1000, most=10)

    for id, failed in (("unknown", 0), ("expired", time.time() - 2000), ("recent", time.time() - 900), ("new", time.time())):
        store.add(letter(id, failed=failed))

    assert [kept.id for kept in store.list()] == ["unknown", "recent", "new"]


@on_rabbitmq
def test_only_chosen_and_replayed_dead_letters_leave_rabbitmq(shop, monkeypatch):
    store = store_of(shop.producer())
    for id in ("chosen", "other"):
        store.add(letter(id))

    assert store.remove(["chosen"]) == 1
    monkeypatch.setattr(store, "_replay", lambda _: False)
    assert store.replay(["other"]) == 0

    assert [kept.id for kept in store.list()] == ["other"]
