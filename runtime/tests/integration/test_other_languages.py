"""The messages in docs/how-to/other-languages.md run a task when a client without Celery sends them as the producer user."""

import json
import re
from urllib.parse import urlsplit

import amqp
import pytest
import redis

from support import REPOSITORY
from support.permissions import PASSWORD, PRODUCER, add_redis_user
from support.sites import wait_for

AMQP_MESSAGE, REDIS_MESSAGE = re.findall(r"```json\n(.*?)```", (REPOSITORY / "docs/how-to/other-languages.md").read_text(), re.DOTALL)
SHOP = """
from celery import Celery
app = Celery("shop")

@app.task(name="add")
def add(first, second):
    return first + second
"""


def send_to_rabbitmq(url):
    parts, options = urlsplit(url), json.loads(AMQP_MESSAGE)
    properties = options.pop("properties")
    message = amqp.Message(options.pop("body"), application_headers=properties.pop("headers"), **properties)
    login = {"userid": PRODUCER, "password": PASSWORD, "virtual_host": parts.path[1:]}
    with amqp.Connection(f"{parts.hostname}:{parts.port}", confirm_publish=True, **login) as connection:
        connection.channel().basic_publish(message, **options)


@pytest.mark.parametrize("broker", ["redis", pytest.param("rabbitmq", marks=pytest.mark.slow)])
def test_documented_message_runs_and_its_result_can_be_read(broker, site, redis_url, request):
    site.write(SHOP)
    site.set(key_prefix="shop:", broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    add_redis_user(redis.Redis.from_url(redis_url), PRODUCER)
    tasks, results = (redis.Redis.from_url(f"{redis_url}/{number}", username=PRODUCER, password=PASSWORD) for number in (0, 1))
    if broker == "rabbitmq":
        send_to_rabbitmq(request.getfixturevalue("restricted_rabbitmq"))
    else:
        tasks.lpush("shop:default", REDIS_MESSAGE)
        tasks.zadd("shop:wake-up:default", {"": 0})

    def result():
        return json.loads(results.get(f"shop:celery-task-meta-{json.loads(REDIS_MESSAGE)['headers']['id']}") or "{}")

    with site.worker("--without-mingle"):
        wait_for("the result", lambda: result().get("status") == "SUCCESS")
    assert result()["result"] == 5
