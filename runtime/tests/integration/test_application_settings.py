"""Settings of the application that the differential scenarios cannot cover, because they involve the deployment itself."""

import pytest
import redis

from support.permissions import PRODUCER, add_redis_user
from support.sites import cli, wait_for

SHOP = """
import os
from celery import Celery
from celery.utils import worker_direct
from kombu import Queue
from kombu.common import Broadcast

app = Celery("shop")
app.conf.update({settings})

@app.task(name="where", bind=True)
def where(self, die=False):
    with open("ran", "a") as file:
        print(self.request.hostname, file=file)
    if die and not os.path.exists("fixed"):
        os.kill(os.getpid(), 9)
    return self.request.hostname
"""


def send(site, expression, **environment):
    before = dict(site.environment)
    site.environment |= {"CELERY_LOADER": "celery_platform.producer:Loader", **environment}
    try:
        return site.run("python", "-c", f"from shop import *; print({expression})", timeout=120).stdout.strip()
    finally:
        site.environment = before


def runs(site):
    return sorted((site.folder / "ran").read_text().split()) if (site.folder / "ran").exists() else []


@pytest.mark.slow
def test_json_results_stay_readable_with_another_serializer(site, redis_url):
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    site.write(SHOP.format(settings=""))
    site.producer().backend.store_result("earlier", {"total": 3}, "SUCCESS")
    site.write(SHOP.format(settings="result_serializer='msgpack', accept_content=['msgpack']"))

    assert send(site, "app.AsyncResult('earlier').get(timeout=30)") == "{'total': 3}"


@pytest.mark.slow
@pytest.mark.parametrize("broker", ["redis", "rabbitmq"])
def test_worker_direct_works_for_web_servers_and_on_managed_rabbitmq(site, redis_url, broker, request):
    site.write(SHOP.format(settings="worker_direct=True"))
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", key_prefix="shop:")
    login = {}
    if broker == "rabbitmq":
        site.set(broker_url=request.getfixturevalue("rabbitmq")[0])
        site.secret(broker_password="guest")
    else:
        add_redis_user(redis.Redis.from_url(redis_url), PRODUCER, "nopass")
        login = {"CELERY_PLATFORM_BROKER_URL": redis_url.replace("//", f"//{PRODUCER}@") + "/0"}
    call = "[where.apply_async(queue=worker_direct('b@h'), countdown=n).get(timeout=60) for n in (None, 2, None, None)]"
    with site.worker("--hostname=a@h", "--queues=default"), site.worker("--hostname=b@h", "--queues=default"):
        assert send(site, call, **login) == str(["b@h"] * 4)


def test_broadcast_from_a_web_server_runs_once_per_worker_and_can_be_replayed(site, redis_url, restricted_rabbitmq):
    site.write(SHOP.format(settings="task_queues=[Queue('default'), Broadcast('everyone')]"))
    login = {"CELERY_PLATFORM_BROKER_URL": restricted_rabbitmq.replace("//shop@", f"//{PRODUCER}@")}
    with (
        site.worker("--hostname=a@h", "--queues=default", "--without-mingle"),
        site.worker("--hostname=b@h", "--queues=default", "--without-mingle"),
    ):
        send(site, "where.apply_async((True,), queue='everyone')", **login)
        wait_for("two dead letters", lambda: site.log().count("was stored as a dead letter") == 2, seconds=90)
        assert runs(site) == ["a@h", "b@h"]

        (site.folder / "fixed").touch()
        cli(site, "dead-letters", "replay", "--all", "--yes")
        wait_for("the replay", lambda: runs(site) == ["a@h", "a@h", "b@h", "b@h"], seconds=60, why=lambda: str(runs(site)))

        send(site, "where.apply_async(queue=app.conf.task_queues[-1])", **login)
        wait_for("the task for the queue object", lambda: runs(site) == ["a@h"] * 3 + ["b@h"] * 3, why=site.log)
