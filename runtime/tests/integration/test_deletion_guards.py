"""A task, a dead letter or a result is deleted only when it is safe elsewhere, or when its limit is exceeded."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import click
import pytest
import redis
from celery.app.task import Context
from kombu import Connection

from celery_platform._brokers.rabbitmq import held
from celery_platform._brokers.redis.lua import Script
from celery_platform._compat import extensions
from celery_platform._dead_letters.redis_store import RedisStore
from celery_platform._execution import prefetched
from celery_platform._legacy import delay_cycles
from celery_platform._operations import migration, plain_brokers, transfer
from celery_platform._operations.plain_results import Results
from celery_platform._resilience import hold_writer
from celery_platform._results.redis_chords import ChordBackend
from celery_platform.settings import Settings
from support.shop import letter, shop, store_of
from support.waiting import wait_for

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


@pytest.fixture
def source(redis_url):
    """Return the application and the settings of a Redis broker with one waiting task."""
    settings = Settings(application="shop:app", broker_url=f"{redis_url}/3", queues=("default",))
    app, settings = transfer.source_app(settings, settings.broker_url, "")
    app.send_task("works", queue="default")
    yield app, settings
    app.close()


def waiting(redis_url):
    client = redis.Redis.from_url(f"{redis_url}/3")
    return client.llen("default") + client.hlen("unacked")


def test_move_leaves_refused_tasks_and_dead_letters_in_the_source(source, redis_url, monkeypatch):
    app, settings = source
    RedisStore(app).add(letter())
    refusal = Mock(side_effect=transfer.Unmovable("it is refused"))
    monkeypatch.setattr(transfer, "deliver", refusal)
    monkeypatch.setattr(transfer, "move_pauses", Mock())

    with pytest.raises(LookupError, match="2 messages remain"):
        transfer.transfer(settings.broker_url, "", app, Mock(add=refusal), replace(settings, broker_url="redis://127.0.0.1:1/0"))

    assert (waiting(redis_url), len(RedisStore(app).list())) == (1, 1)


def test_task_is_not_returned_to_a_queue_that_plain_celery_lacks(source, redis_url):
    application = Mock(control=Mock(ping=lambda timeout: []))

    outcome = migration.move_back(Mock(publish=lambda original: False), None, application, source[1])

    assert (outcome.remaining.total(), waiting(redis_url)) == (1, 1)


def test_task_that_is_not_accepted_stays_in_plain_rabbitmq(rabbitmq):
    with Connection(rabbitmq[0], password="guest", transport_options={"confirm_publish": True}) as connection:
        connection.default_channel.queue_declare("celery", durable=True, auto_delete=False)
        for id in ("accepted", "refused"):
            connection.Producer().publish([], routing_key="celery", headers={"id": id})

        plain_brokers.PlainRabbitMQ(connection).drain(
            ["celery"], lambda tasks: [key for key, task in tasks.items() if task.id == "accepted"]
        )

        assert wait_for("the task", lambda: connection.default_channel.basic_get("celery")).headers["id"] == "refused"


@on_redis
@pytest.mark.parametrize(("state", "is_kept"), [("SUCCESS", True), ("RETRY", False)])
def test_returned_task_keeps_its_final_result(shop, redis_url, state, is_kept):
    app, original = shop.producer(), letter().original
    app.backend.store_result(original.id, None, state)

    Results(redis.Redis.from_url(f"{redis_url}/2"), "", app).prepare_export(original)

    assert bool(app.backend.client.get(app.backend.get_key_for_task(original.id))) is is_kept


@on_redis
def test_chord_that_is_still_being_sent_keeps_its_results(shop, redis_url):
    app = shop.producer()
    backend = extensions.subclass(type(app.backend), [ChordBackend])(app=app, url=f"{redis_url}/1")

    backend.on_chord_part_return(Context(id="first", group="group", chord=app.signature("body")), "SUCCESS", 1)

    assert backend.client.zcard(backend.get_key_for_group("group", ".j")) == 1


def test_purge_spares_the_held_tasks_of_other_queues(monkeypatch):
    monkeypatch.setattr(held, "list_lanes", lambda channel: [SimpleNamespace(queue=queue) for queue in ("default", "other")])
    monkeypatch.setattr(held, "length", Mock(return_value=1))
    monkeypatch.setattr(held, "name_of", lambda lane: lane.queue)

    held.purge(channel := Mock(queue_purge=Mock(return_value=1)), "default")

    channel.queue_purge.assert_called_once_with("default")


def test_task_that_cannot_be_held_is_republished_before_it_is_acknowledged(monkeypatch):
    writer, message = hold_writer.HoldWriter(Mock(), Mock(), Mock(hold=Mock(side_effect=hold_writer.Blocked()))), Mock(delivery_info={})
    monkeypatch.setattr(hold_writer, "queue_of", lambda message: "default")
    monkeypatch.setattr(writer, "_republish", republish := Mock())
    writer._pending.append((message, "works"))

    writer._write_window()

    assert (republish.called, message.ack.called) == (True, False)


def test_copies_of_delayed_tasks_are_kept_while_a_delay_queue_is_blocked(monkeypatch):
    for name in ("verified_counts", "_send_probe", "_collect"):
        monkeypatch.setattr(delay_cycles, name, Mock())
    monkeypatch.setattr(delay_cycles, "_remaining", lambda *_: 0)
    monkeypatch.setattr(delay_cycles, "POLL_INTERVAL", 0)

    with pytest.raises(click.ClickException, match="still blocked"):
        delay_cycles.finish(channel := Mock(), Mock(), timeout=-1)

    assert not channel.queue_delete.called


def test_prefetched_task_whose_copy_is_refused_is_requeued(monkeypatch):
    monkeypatch.setattr(prefetched, "Original", Mock())
    message = Mock(delivery_tag=1, delivery_info={})

    prefetched.give_back(Mock(send=Mock(side_effect=ConnectionError)), "default", [message])

    assert (message.requeue.called, message.ack.called) == (True, False)
