"""Tests of revokes that outlive the only worker: real workers, killed."""

from __future__ import annotations

import pytest

from support.hostile import liar
from support.sites import Site, wait_for
from support.targets import only_in_test_all

SHOP = """
from celery import Celery

app = Celery("shop")

@app.task(name="note")
def note(name):
    with open("ran", "a") as file:
        print(name, file=file)
"""


@pytest.mark.parametrize(("broker", "pool"), [("redis", "prefork"), pytest.param("rabbitmq", "threads", marks=only_in_test_all)])
def test_a_revoked_task_does_not_run_after_the_only_worker_was_killed(
    request: pytest.FixtureRequest, site: Site, redis_url: str, broker: str, pool: str
) -> None:
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", key_prefix="shop:", queues='["default", "later"]')
    if broker == "rabbitmq":
        request.getfixturevalue("restricted_rabbitmq")
    site.environment["STATE_DIRECTORY"] = f"{site.folder}:{site.folder}/tmp"
    app = site.producer()
    with site.worker("--queues=default", f"--pool={pool}") as worker:
        revoked = app.send_task("note", ("revoked",), queue="later").id
        app.send_task("note", ("stamped",), queue="later", stamped_headers=["order"], order="7")
        assert app.control.revoke(revoked, reply=True, limit=1, timeout=10)
        assert app.control.revoke_by_stamped_headers({"order": ["7"]}, reply=True, limit=1, timeout=10)
        app.send_task("note", ("wanted",), queue="later")
        worker.kill()
        worker.wait()
    with site.worker("--queues=later", f"--pool={pool}"):
        ran = site.folder / "ran"
        wait_for("the task that is wanted", lambda: ran.exists() and "wanted" in ran.read_text())
    assert ran.read_text() == "wanted\n"


@only_in_test_all
@pytest.mark.parametrize("broker", ["redis", "rabbitmq"])
def test_a_worker_that_starts_later_learns_of_it(request: pytest.FixtureRequest, site: Site, redis_url: str, broker: str) -> None:
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", key_prefix="shop:", queues='["default", "later"]')
    if broker == "rabbitmq":
        request.getfixturevalue("restricted_rabbitmq")
    app = site.producer()
    with site.worker("--queues=default", "--hostname=one@here"):
        revoked = app.send_task("note", ("revoked",), queue="later").id
        app.send_task("note", ("wanted",), queue="later")
        assert app.control.revoke(revoked, reply=True, limit=1, timeout=10)
        with liar(app, lambda: [{"a": 1}, 5.5, "x" * 100_000, None]), site.worker("--queues=later", "--hostname=two@here"):
            ran = site.folder / "ran"
            wait_for("the task that is wanted", lambda: ran.exists() and "wanted" in ran.read_text())
            (answer,) = app.control.broadcast("revoked", destination=["two@here"], reply=True, timeout=10)
    assert ran.read_text() == "wanted\n"
    assert answer == {"two@here": [revoked]}
