"""`scheduled cancel` and `revoke` end a scheduled task's result, and its chord."""

import json

import pytest

from support.sites import cli, wait_for
from support.targets import slow_cases

SHOP = """
from celery import Celery

app = Celery("shop")

@app.task(name="remind", bind=True)
def remind(self, *results):
    with open("ran", "a") as file:
        print(self.request.id, file=file)
"""
SEND = """
from celery import chord, group
from celery_platform.worker import app
from shop import remind

def later(id):
    return remind.s().set(task_id=id, countdown=3000)

later("single").delay()
group([later("grouped")]).delay()
chord([remind.s().set(task_id="sibling"), later("member")], remind.s().set(task_id="body")).delay()
"""


@pytest.fixture
def shop(site, redis_url):
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    site.run("python", "-c", SEND)
    return site


def scheduled_ids(site):
    return [task["id"] for task in json.loads(cli(site, "scheduled", "list", "--json").stdout)]


@pytest.mark.parametrize("command", ["scheduled cancel", *slow_cases("revoke")])
def test_cancelled_task_is_revoked_and_fails_its_chord(shop, command):
    app = shop.producer()
    with shop.worker("--without-mingle"):
        for id in ("single", "grouped"):
            cli(shop, *command.split(), id)
            assert app.AsyncResult(id).state == "REVOKED"
        done = cli(shop, *command.split(), "member")
        assert "stays scheduled until it is due" in done.stdout + done.stderr
        assert scheduled_ids(shop) == ["member"]

        cli(shop, "scheduled", "run-now", "member")
        wait_for("the failed chord", lambda: app.AsyncResult("body").state == "FAILURE", why=shop.log)
    assert app.AsyncResult("member").state == "REVOKED"
    assert (shop.folder / "ran").read_text().split() == ["sibling"]


def test_cancelled_task_keeps_its_name_and_arguments(site, redis_url):
    site.write(SHOP + "app.conf.result_extended = True")
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    app = site.producer()
    site.run("python", "-c", "from celery_platform.worker import app; app.send_task('remind', [7], {'to': 'a'}, 3000, task_id='later')")

    cli(site, "scheduled", "cancel", "later")

    result = app.AsyncResult("later")
    assert (result.state, result.name, result.args, result.kwargs) == ("REVOKED", "remind", [7], {"to": "a"})


def test_chord_member_is_cancelled_without_a_worker(shop):
    assert cli(shop, "scheduled", "cancel", "--all", "--yes").stdout == "3 cancelled\n"
    assert scheduled_ids(shop) == ["member"]

    cli(shop, "scheduled", "run-now", "member")
    with shop.worker():
        wait_for("the revoked member", lambda: shop.producer().AsyncResult("member").state == "REVOKED", why=shop.log)
