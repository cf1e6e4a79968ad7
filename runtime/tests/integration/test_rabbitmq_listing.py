"""The on-call commands with a listing of RabbitMQ's tasks, which `celery-stack` reads on a broker's host."""

import base64
import json

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.backups import rabbitmq_tasks

from celery_platform._core.text import LISTING_VARIABLE, TASKS_LINE
from celery_platform._operations.backlog import count_listed
from celery_platform._operations.rabbitmq_listing import Listing
from support.node_control import rabbit
from support.shop import SHOP, WITHOUT_WORKERS
from support.sites import cli, wait_for

__all__ = ["rabbit"]

SEND = """
from celery_platform.worker import app
app.send_task("echo", ("s3cret",), task_id="tomorrow", countdown=86_400)
app.send_task("echo", task_id="soon", countdown=900)
app.send_task("echo", task_id="revoked", countdown=600)
for number in range(5):
    app.send_task("works" if number else "fails", ("s3cret",), task_id=f"waiting-{number}")
app.control.revoke("revoked")
"""
SEND_AGAIN = """
import time
from celery_platform.worker import app
app.control.revoke("tomorrow")
app.backend.mark_as_done("succeeded", 1)
time.sleep(1.5)
app.send_task("echo", task_id="tomorrow", countdown=900)
app.send_task("echo", task_id="succeeded", countdown=900)
"""


@pytest.fixture
def listed(site, restricted_rabbitmq, rabbit, redis_url):
    """Send tasks, and return a function that runs a command with their listing."""
    site.set(result_backend=f"{redis_url}/1")
    site.write(SHOP + WITHOUT_WORKERS)
    site.run("python", "-c", SEND)
    site.environment[LISTING_VARIABLE] = "yes"

    def run(*arguments, **selection):
        listing = rabbitmq_tasks.listing(rabbit, restricted_rabbitmq.rpartition("/")[2], ["default"], **selection)
        assert not any(b"s3cret" in base64.b64decode(properties) for *_, properties in listing["tasks"])
        done = cli(site, *arguments, "--json", input=json.dumps(listing))
        return json.loads(done.stdout) | {"stderr": done.stderr}

    return run


def counts(answer):
    return [(row["task"], row["waiting"], row["scheduled"]) for row in answer["tasks"]]


def test_tasks_are_counted_and_listed_without_a_delivery(site, listed):
    assert counts(listed("backlog", "count", only_queue="default")) == [("works", 4, 0), ("echo", 0, 2), ("fails", 1, 0)]
    scheduled = listed("backlog", "waits")["scheduled"]
    assert [(row["id"], row["revoked"]) for row in scheduled] == [("soon", False), ("tomorrow", False), ("revoked", True)]
    assert (
        listed("task", "tomorrow", only_id="tomorrow").items()
        >= {"state": "scheduled", "task": "echo", "due": scheduled[1]["time"]}.items()
    )

    with site.producer().connection_for_read() as connection:
        first = wait_for("a delivery", lambda: connection.default_channel.basic_get("default"))
        assert (first.headers["id"], first.delivery_info["redelivered"]) == ("waiting-0", False)
        assert counts(listed("backlog", "count")) == [("works", 4, 0), ("echo", 0, 2)]
        assert listed("task", "waiting-0")["state"] == "reserved"


@pytest.mark.slow
def test_unknown_id_is_reported_and_not_recorded_as_a_task(listed):
    assert [listed("task", id, only_id=id)["state"] for id in ("waiting-3", "WAITING-3", "revoked")] == ["queued", "unknown", "revoked"]

    unknown, known = listed("revoke", "WAITING-3"), listed("revoke", "soon")

    assert unknown["outcome"].startswith("No task has this ID")
    assert TASKS_LINE not in unknown["stderr"]
    assert f"{TASKS_LINE}1, named echo (1)" in known["stderr"]
    assert listed("task", "soon")["state"] == "revoked"


def test_lookup_of_a_reused_id_finds_the_scheduled_task(site, listed):
    site.run("python", "-c", SEND_AGAIN)

    found = listed("task", "tomorrow", only_id="tomorrow")
    assert (found["state"], "Its ID was revoked before it was sent" in found["meaning"]) == ("scheduled", True)
    assert listed("revoke", "succeeded", "--dry-run", only_id="succeeded")["was"] == "scheduled"


@pytest.mark.slow
def test_second_revoke_of_a_mistyped_id_finds_no_task(site, listed):
    site.run("python", "-c", "from celery_platform.worker import app; app.backend.mark_as_revoked('typo')")

    again = listed("revoke", "typo", only_id="typo")

    assert "no waiting task" in again["outcome"]
    assert TASKS_LINE not in again["stderr"]
    assert "No task with it is waiting" in listed("task", "typo", only_id="typo")["meaning"]


def test_listing_reports_that_it_reached_its_limit(listed, monkeypatch):
    monkeypatch.setattr(rabbitmq_tasks, "MOST_LISTED", 2)

    counted, found = listed("backlog", "count"), listed("task", "waiting-4")

    assert (None, 3, None) in counts(counted)
    assert "so 4 were not read" in counted["notice"]
    assert [row["id"] for row in listed("backlog", "waits")["scheduled"]] == ["soon", "revoked"]
    assert (found["state"], "the ID may be wrong" in found["meaning"]) == ("undetermined", True)


def test_number_of_scheduled_tasks_is_unknown_beyond_the_limit():
    rows = count_listed(Listing([], unread={"": 1}, limit=0), ["default"], {})

    assert [(row.queue, row.waiting, row.scheduled) for row in rows] == [("default", 0, None)]


def test_id_that_is_used_again_is_found_and_cancelled_on_redis(site, redis_url):
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    site.write(SHOP + WITHOUT_WORKERS)
    site.run("python", "-c", SEND.replace("86_400", "800") + SEND_AGAIN)

    assert json.loads(cli(site, "task", "tomorrow", "--json").stdout)["state"] == "scheduled"
    assert cli(site, "revoke", "succeeded").stdout.startswith("The scheduled task was cancelled. No worker has confirmed")


def test_listing_is_ignored_while_the_release_still_uses_redis(site, redis_url):
    site.set(broker_url=f"{redis_url}/0")
    site.write(SHOP + WITHOUT_WORKERS)
    site.run("python", "-c", "from celery_platform.worker import app; app.send_task('echo', task_id='soon', countdown=900)")
    site.environment[LISTING_VARIABLE] = "yes"

    done = cli(site, "backlog", "waits", "--json", input=json.dumps({"tasks": [], "unread": {}, "limit": 1}))

    assert [row["id"] for row in json.loads(done.stdout)["scheduled"]] == ["soon"]
