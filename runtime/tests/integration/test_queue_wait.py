"""`celery_queue_wait_seconds` on real brokers, read as the monitoring user."""

from __future__ import annotations

import time

import pytest
from celery import Celery

from support.sites import Site, wait_for
from support.targets import on_redis_first, only_in_test_all
from support.watchers import SHOP, Exporter, monitoring, running, sites

__all__ = ["monitoring", "sites"]

GATED = """
@app.task(name="gated")
def gated(name):
    Path(f"{name}.started").touch()
    while not Path(f"{name}.gate").exists():
        time.sleep(0.05)
"""


def wait_of(metrics: Exporter, queue: str = "default") -> float:
    """Return the gauge. It is absent from a scrape whose poll timed out."""
    key = "celery_queue_wait_seconds", queue
    return float(wait_for("the gauge", lambda: key in (samples := metrics.scrape()) and samples)[key])


def send_with_plain_celery(shop: Site) -> None:
    """Send a task to the default queue without the runtime package, and without an event."""
    url = shop.environment["CELERY_PLATFORM_BROKER_URL"].replace("guest@", "guest:guest@")
    with Celery(broker=url, set_as_current=False) as app:
        app.conf.broker_transport_options = {"global_keyprefix": "shop:"} if url.startswith("redis") else {"confirm_publish": True}
        app.send_task("works", queue="default", declare=[])


@only_in_test_all
def test_unconsumed_task_of_a_plain_producer_ages_across_an_exporter_restart(sites: tuple[Site, Site]) -> None:
    shop, monitor = sites
    # On RabbitMQ, the first worker declares the queues.
    with shop.worker("--queues=default,mail"):
        pass
    option = f"--state-file={monitor.folder}/waits.json"
    with running(monitor, option) as metrics:
        assert wait_of(metrics) == 0
        sent = time.monotonic()
        send_with_plain_celery(shop)
        wait_for("a waiting time", lambda: wait_of(metrics) > 2)
        before = wait_of(metrics)
        assert wait_of(metrics, "mail") == 0
    # Each exporter needs its own notification socket.
    monitor.folder /= "restarted"
    monitor.folder.mkdir()
    with running(monitor, option) as metrics:
        assert before <= wait_of(metrics) <= time.monotonic() - sent
        with shop.worker("--queues=default"):
            metrics.wait_for(0, "celery_queue_wait_seconds", "default")


@on_redis_first("sites")
def test_countdown_waits_only_from_its_due_time(sites: tuple[Site, Site]) -> None:
    shop, monitor = sites
    with running(monitor) as metrics:
        script = "import time\nfrom celery_platform.worker import app\napp.send_task('works', queue='mail', countdown=3000)\n"
        shop.run("python", "-c", script + "open('due', 'w').write(str(time.time() + 4))\napp.send_task('works', countdown=4)")
        wait_for("a waiting time", lambda: wait_of(metrics) > 1)
        # RabbitMQ's delays are whole seconds.
        assert wait_of(metrics) <= time.time() - float((shop.folder / "due").read_text()) + 1
        assert wait_of(metrics, "mail") == 0


@only_in_test_all
def test_started_task_ends_its_wait_although_the_length_stays_the_same(sites: tuple[Site, Site]) -> None:
    shop, monitor = sites
    shop.write(SHOP + GATED)
    producer = shop.producer()
    with running(monitor) as metrics, shop.worker("--queues=default", "--concurrency=1", "--hostname=one@here"):
        metrics.wait_for(1, "celery_worker_up", "one@here")
        try:
            for name in "ab":
                producer.send_task("gated", (name,))
            wait_for("the first task", (shop.folder / "a.started").exists)
            metrics.wait_for(1, "celery_tasks_total", "default", "started", "gated")
            wait_for("a waiting time", lambda: wait_of(metrics) > 2)
            sent = time.monotonic()
            producer.send_task("gated", ("c",))
            (shop.folder / "a.gate").touch()
            # Without a scrape, which would see the change in length.
            wait_for("the second task", (shop.folder / "b.started").exists)
            wait_for("the wait of the third task", lambda: wait_of(metrics) <= time.monotonic() - sent)
        finally:
            for name in "abc":
                (shop.folder / f"{name}.gate").touch()


@only_in_test_all
@pytest.mark.parametrize("sites", ["redis"], indirect=True)
def test_starved_priority_ages_while_urgent_tasks_run(sites: tuple[Site, Site]) -> None:
    shop, monitor = sites
    shop.write(SHOP + GATED)
    producer = shop.producer()
    producer.send_task("works", priority=9)
    for name in "abc":
        producer.send_task("gated", (name,))
    with running(monitor) as metrics:
        wait_of(metrics)
        seen = time.monotonic()
        with shop.worker("--queues=default", "--concurrency=1", "--hostname=one@here"):
            try:
                metrics.wait_for(1, "celery_worker_up", "one@here")
                for name in "ab":
                    (shop.folder / f"{name}.gate").touch()
                metrics.wait_for(2, "celery_tasks_total", "default", "succeeded", "gated")
                assert time.monotonic() - seen <= wait_of(metrics)
            finally:
                (shop.folder / "c.gate").touch()
