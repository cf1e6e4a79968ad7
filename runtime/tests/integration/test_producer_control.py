"""A web server that logs in as the producer user can ping, and with the setting inspect and revoke, but cannot stop a worker."""

import json

import pytest
import redis

from support.permissions import APPLICATION, PRODUCER, add_redis_user, allow_producer_control, redis_denials
from support.sites import wait_for
from support.targets import on_redis_first

SHOP = """
import time
from celery import Celery
app = Celery("shop")

@app.task(name="sleep")
def sleep(seconds):
    time.sleep(seconds)
"""
PING = "from shop import app; print([app.control.ping(timeout=20, limit=1) for _ in range(2)][1], app.control.ping(timeout=1.5))"
CANCEL = """
import time
from shop import app, sleep
result = sleep.delay(100)
while not (active := app.control.inspect(timeout=20, limit=1).active()["one@shop"]):
    time.sleep(0.1)
result.revoke(terminate=True)
result.get(timeout=30, propagate=False)
print(active[0]["args"], result.state)
"""
#: A command that a compromised web server could send without the runtime package's help.
SHUT_DOWN = """
from kombu.pidbox import Mailbox
from shop import app
with app.connection_for_write() as connection:
    Mailbox("producer", type="fanout")(connection).abcast("shutdown")
"""


@pytest.fixture(params=["redis", "rabbitmq"])
def shop(request, site, redis_url):
    site.write(SHOP)
    site.set(key_prefix="shop:", broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    add_redis_user(redis.Redis.from_url(redis_url), PRODUCER, "nopass")
    if request.param == "rabbitmq":
        request.getfixturevalue("restricted_rabbitmq")
    return site


def in_web_server(site, source, **settings):
    own = site.environment
    site.environment = {name: value.replace(f"//{APPLICATION}@", f"//{PRODUCER}@") for name, value in own.items()}
    site.environment |= {"CELERY_LOADER": "celery_platform.producer:Loader"}
    site.environment |= {f"CELERY_PLATFORM_{name.upper()}": value for name, value in settings.items()}
    try:
        done = site.run("python", "-c", source, check=False, timeout=120)
    finally:
        site.environment = own
    return done.stdout + done.stderr


@on_redis_first("shop")
def test_producer_can_send_only_the_granted_remote_control_commands(shop, redis_url, request):
    shop.set(producer_commands=json.dumps(["inspect", "revoke"]))
    is_rabbitmq = "rabbitmq_log" in request.fixturenames
    revoke = "from shop import app; app.control.revoke('one')"
    assert "No worker confirmed the revoke, and it was not stored" in in_web_server(shop, revoke)
    assert request.getfixturevalue("rabbitmq_log").denials() if is_rabbitmq else redis_denials(redis.Redis.from_url(redis_url))
    allow_producer_control(request, shop, redis.Redis.from_url(redis_url))
    assert in_web_server(shop, revoke) == ""

    with shop.worker("--hostname=one@shop", "--without-mingle") as worker:
        assert in_web_server(shop, CANCEL) == "[100] REVOKED\n"
        assert in_web_server(shop, SHUT_DOWN) == ""
        wait_for("the refusal", lambda: "Refused the control command shutdown" in shop.log())
        assert worker.poll() is None
        assert redis_denials(redis.Redis.from_url(redis_url)) == []

        for command, call in {"revoke": "revoke('one')", "stats": "inspect().stats()"}.items():
            error = in_web_server(shop, f"from shop import app; app.control.{call}", producer_commands='["ping"]')
            assert f"remote control command {command}. To allow inspect and revoke, set celery_app_producer_control" in error
    assert request.getfixturevalue("rabbitmq_log").denials() if is_rabbitmq else redis_denials(redis.Redis.from_url(redis_url))


@pytest.mark.parametrize(
    ("shop", "transport"),
    [("redis", "atomic"), *(pytest.param(*case, marks=pytest.mark.slow) for case in (("redis", "kombu"), ("rabbitmq", "atomic")))],
    indirect=["shop"],
)
def test_producer_can_ping_by_default(shop, transport):
    shop.set(redis_transport=transport)
    with shop.worker("--hostname=one@shop", "--without-mingle"):
        assert in_web_server(shop, PING) == "[{'one@shop': {'ok': 'pong'}}] [{'one@shop': {'ok': 'pong'}}]\n"
        # django-health-check asks this after its ping.
        assert "'default'" in in_web_server(shop, "from shop import app; print(app.control.inspect(timeout=20, limit=1).active_queues())")


@pytest.mark.parametrize("shop", ["redis", pytest.param("rabbitmq", marks=pytest.mark.slow)], indirect=True)
def test_worker_runs_with_the_permissions_of_an_earlier_release(shop, redis_url, request):
    server, is_rabbitmq = redis.Redis.from_url(redis_url), "rabbitmq_log" in request.fixturenames
    if is_rabbitmq:
        vhost, control = shop.environment["CELERY_PLATFORM_BROKER_URL"].rpartition("/")[2], request.getfixturevalue("rabbitmq_node")[1]
        control("set_permissions", "-p", vhost, APPLICATION, *["^(?!.*producer[.]pidbox)"] * 3)
    else:
        channels = ("*", "/0.celery.pidbox", "/0.inspect.pidbox")
        server.execute_command("ACL", "SETUSER", APPLICATION, "resetchannels", *(f"&shop:{name}" for name in channels))
    with shop.worker("--hostname=one@shop", "--without-mingle"):
        assert shop.producer().send_task("sleep", (0,)).get(timeout=60) is None
        assert "The broker denies access to producer.pidbox" in shop.log()
    assert request.getfixturevalue("rabbitmq_log").denials() if is_rabbitmq else redis_denials(server)
