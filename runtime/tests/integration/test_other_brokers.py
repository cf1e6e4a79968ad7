"""Tasks for another service's broker are sent as on plain Celery, and `check` opens the deployment's broker as a worker does."""

import base64
import json

import pytest
import redis

from support.sites import cli

SHOP = """
import os
from celery import Celery
app = Celery("shop", broker="redis://127.0.0.1:1/0")
copy = Celery("web", broker="redis://127.0.0.1:1/0", set_as_current=False)
billing = Celery("billing", broker=os.environ["OTHER"], set_as_current=False)

@app.task(name="invoice", ignore_result=True)
def invoice(number):
    pass
"""


@pytest.fixture
def web(site, redis_url):
    site.write(SHOP)
    site.set(key_prefix="shop:", broker_url=f"{redis_url}/0", encryption="on")
    site.secret(encryption_keys="x" * 43)
    site.environment |= {"OTHER": f"{redis_url}/5", "CELERY_LOADER": "celery_platform.producer:Loader"}
    return site


def arguments(url, queue):
    return [json.loads(base64.b64decode(json.loads(text)["body"]))[0] for text in redis.Redis.from_url(url).lrange(queue, 0, -1)]


def test_second_application_keeps_its_broker(web, redis_url):
    web.run("python", "-c", "import shop; shop.billing.send_task('invoice', (1,)); shop.copy.send_task('invoice', (2,))")
    assert arguments(f"{redis_url}/5", "celery") == [[1]]
    assert redis.Redis.from_url(redis_url).llen("shop:default") == 1


def test_connection_to_another_broker_has_no_prefix_routing_or_encryption(web, redis_url):
    source = """
import os, shop
with shop.app.connection_for_write(os.environ["OTHER"]) as connection:
    shop.app.send_task("invoice", (1,), queue="billing", connection=connection)
    shop.invoice.apply_async((2,), queue="default", producer=connection.Producer(), countdown=100)
with shop.app.connection_for_write() as connection:
    shop.invoice.apply_async((3,), connection=connection)
"""
    web.run("python", "-c", source)
    assert [arguments(f"{redis_url}/5", queue) for queue in ("billing", "default")] == [[[1]], [[2]]]
    (own,) = redis.Redis.from_url(redis_url).lrange("shop:default", 0, -1)
    assert json.loads(own)["content-type"] != "application/json"


def test_check_fails_if_kombu_refuses_the_client_library(web):
    web.write(f"import redis\nredis.VERSION = (2, 0, 0)\n{SHOP}")
    assert "Workers cannot open the broker: VersionMismatch" in cli(web, "check", status=1).stderr


def test_check_fails_if_the_system_lacks_the_time_zone(web, tmp_path):
    web.set(timezone="Europe/London")
    web.environment["TZ"] = "Europe/London"
    cli(web, "check")
    # Only the C library reads this variable.
    web.environment["TZDIR"] = str(tmp_path)
    assert "add tzdata-legacy to celery_app_packages" in cli(web, "check", status=1).stderr
