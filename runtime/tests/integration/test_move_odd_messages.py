"""A message that the destination cannot represent does not block a move between brokers."""

from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import pytest
import redis
from kombu import Connection
from kombu.utils import json

from celery_platform._operations.transfer import PREFETCH
from support.shop import SHOP, store_of
from support.sites import cli
from support.targets import only_in_test_all, slow_cases

ID = UUID(int=7)
CONVERTED = {"uuid": [{"id": ID}], "date": date(2020, 1, 1), "huge": 2**70, "nan": float("nan"), "price": Decimal("1234567890.12")}
#: The headers and the properties of each message, by task ID.
DELIVERABLE = {
    "headers": (CONVERTED | {"old": datetime(1960, 1, 1, tzinfo=UTC), "long": 2**40}, {}),
    "properties": ({}, {"correlation_id": ID, "priority": 1000, "user_id": "other", "exchange": "x", "timeout": "x"}),
}
UNDELIVERABLE = {"name": ({"x" * 300: 1}, {}), "cc": ({"CC": 1}, {}), "frame": ({"large": "x" * 200_000}, {}), "eta": ({"eta": "soon"}, {})}


def push(client, key, id, headers=None, properties=None):
    delivery = {"delivery_tag": id, "delivery_info": {"exchange": "", "routing_key": "default"}}
    message = {"body": "[[], {}, {}]", "content-type": "application/json", "content-encoding": "utf-8"}
    client.lpush(
        key, json.dumps(message | {"headers": {"id": id, "task": "works"} | (headers or {}), "properties": delivery | (properties or {})})
    )


@pytest.mark.parametrize("plain", [False, *slow_cases(True)])
def test_odd_messages_are_converted_or_become_dead_letters(site, redis_url, restricted_rabbitmq, plain):
    site.write(SHOP)
    site.set(key_prefix="shop:")
    client, key = redis.Redis.from_url(redis_url), "default" if plain else "shop:default"
    for id, fields in (UNDELIVERABLE | DELIVERABLE | {"distant": ({"eta": "2999-01-01T00:00:00+00:00"},), "last": ()}).items():
        push(client, key, id, *fields)
    moved = cli(site, "move-tasks", f"--from={redis_url}/0", *["--plain"] * plain, input="\n")
    assert moved.stdout.splitlines() == ["dead-letters: 4", "default: 4"]
    app = site.producer()
    assert {letter.id for letter in store_of(app).list()} == set(UNDELIVERABLE)
    with app.connection_for_read() as connection:
        channel = connection.default_channel
        queued = {message.headers["id"]: message.headers for message in iter(lambda: channel.basic_get("default"), None)}
        assert channel.queue_declare("celery_delayed_27", passive=True).message_count == 1
    assert queued.keys() == {*DELIVERABLE, "last"}
    assert [queued["headers"][name] for name in CONVERTED] == [[{"id": str(ID)}], "2020-01-01", str(2**70), "nan", "1234567890.12"]


@only_in_test_all
def test_refused_messages_stay_and_do_not_block_the_return_to_plain_celery(site, redis_url, rabbitmq):
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", key_prefix="shop:")
    client = redis.Redis.from_url(redis_url)
    for number in range(PREFETCH + 1):
        push(client, "shop:default", str(number), *UNDELIVERABLE["name" if number else "cc"])
    push(client, "shop:default", "last", *DELIVERABLE["headers"])
    with Connection(rabbitmq[0]) as plain:
        plain.default_channel.queue_declare("default", durable=True, auto_delete=False)
    returned = cli(site, "return-tasks", f"--to={rabbitmq[0]}", input="guest\n", status=1)
    assert returned.stdout == "default: 1\n", returned.stderr
    assert "the destination refuses task '0'" in returned.stderr
    assert client.llen("shop:default") + client.hlen("shop:unacked") == PREFETCH + 1
