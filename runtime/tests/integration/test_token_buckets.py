"""Tasks that wait for Celery's own `rate_limit` delay other tasks no more than with Celery's default prefetch limit."""

from datetime import UTC, datetime

import pytest

from support.busy_site import APPLICATION, BusySite
from support.shop import use_broker
from support.sites import cli, wait_for
from support.targets import only_in_test_all

LIMITED = """
app.task(name="hourly", rate_limit="1/h")(note.run)
app.task(name="frequent", rate_limit="10/s")(note.run)

@signals.task_received.connect
def note_redelivery(request, **_):
    if request.delivery_info.get("redelivered"):
        note("redelivered")
"""


@pytest.fixture(params=["redis", "rabbitmq"])
def shop(request, site, redis_url):
    use_broker(request, site, redis_url)
    shop = BusySite(site)
    site.write(APPLICATION + LIMITED)
    return shop


@pytest.mark.parametrize("pool", ["prefork", *(pytest.param(pool, marks=only_in_test_all) for pool in ("gevent", "threads", "solo"))])
def test_other_tasks_pass_and_prefetching_stays_bounded(shop, pool):
    shop.send("hourly", *"abcd")
    shop.send("note", "other")
    shop.send("hourly", *"efghij")
    with shop.worker(pool):
        shop.wait_for("other")
        shop.wait_for_log("] received", 6)
        shop.app.control.ping(timeout=1)
        assert shop.waiting() == 5
    assert shop.ran() == ["a", "other"]
    wait_for("the returned tasks", lambda: shop.waiting() == 9)


def test_tasks_revoked_before_the_worker_started_use_no_token(shop):
    revoked = [*shop.send("hourly", "waiting"), shop.app.send_task("hourly", ("due",), eta=datetime.now(UTC))]
    ids = [result.id for result in revoked]
    shop.site.run("python", "-c", f"import celery_platform; celery_platform.load('worker').control.revoke({ids})")
    with shop.worker("prefork"):
        shop.wait_for_log("Discarding revoked task", 2)
        shop.send("hourly", "kept")
        shop.wait_for("kept")
    assert shop.ran() == ["kept"]
    assert shop.waiting() == 0


@only_in_test_all
def test_prefetch_limit_returns_to_normal(shop):
    shop.send("hourly", *"abcd", queue="mail")
    with shop.worker("prefork"):
        shop.wait_for_log("] received", 4)
        cli(shop.site, "pause", "mail", "--reason=test")
        wait_for("the returned tasks", lambda: shop.waiting("mail") == 3)
        shop.send("block", *"xyz")
        shop.wait_for("x")
        shop.app.control.ping(timeout=1)
        assert shop.waiting() == 2
        shop.unblock()


@only_in_test_all
def test_steady_load_causes_no_redelivery(shop):
    names = [str(number) for number in range(1200)]
    for name in names:
        shop.send("note" if int(name) % 8 else "frequent", name)
    with shop.site.worker("--concurrency=4"):
        shop.wait_for(*names)
    assert [name for name in shop.ran() if name not in names] == []
    assert len(shop.ran()) == len(names)
