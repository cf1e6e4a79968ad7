"""A backup of RabbitMQ, restored into either broker, with the modules' own code and the application's restricted user."""

from __future__ import annotations

import json
import os
import subprocess
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import amqp
import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.backups import data_identity, rabbitmq_tasks
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import Rabbit
from kombu import Connection

from celery_platform._core.layout import SET_ASIDE_QUEUE
from support.shop import SHOP
from support.sites import Site, cli, wait_for

SEND = """
from celery_platform.worker import app
for id in ("later", "revoked", "cancelled"):
    app.send_task("echo", (id,), task_id=id, countdown=100_000)
app.send_task("works", task_id="soon", countdown=100_000, headers={"eta": "2020-01-01T00:00:00+00:00"})
app.send_task("works", task_id="paused", priority=5)
app.control.revoke("revoked")
"""


@pytest.fixture
def rabbit(rabbitmq_node: tuple[str, Callable[..., str]], monkeypatch: pytest.MonkeyPatch) -> Rabbit:
    """Return the tests' node, as the modules reach it."""
    control = rabbitmq_node[1]
    monkeypatch.setenv("HOME", control("eval", 'os:getenv("HOME").').strip('"'))
    monkeypatch.setenv("PATH", f"/usr/lib/rabbitmq/bin:{os.environ['PATH']}")

    def run_command(command: list[str], environ_update: dict[str, str]) -> tuple[int, str, str]:
        done = subprocess.run(command, env=os.environ | environ_update, capture_output=True, text=True)
        return done.returncode, done.stdout, done.stderr

    return Rabbit(SimpleNamespace(run_command=run_command), control("eval", "node().").strip("'"))


def restore(site: Site, lines: str, **request: Any) -> tuple[dict[str, int], dict[str, int]]:
    output = cli(site, "recovery", "restore", input=f"{json.dumps(request)}\n{lines}").stdout
    answer = json.loads(output.splitlines()[-1])["celery-platform"]
    return answer["added"], answer["omitted"]


@pytest.mark.promise("RabbitMQ loses its data")
@pytest.mark.parametrize("target", ["rabbitmq", pytest.param("redis", marks=pytest.mark.slow)])
def test_backup_of_rabbitmq_is_restored_without_running_a_task(
    site: Site, restricted_rabbitmq: str, rabbitmq_node: tuple[str, Callable[..., str]], rabbit: Rabbit, redis_url: str, target: str
) -> None:
    vhost, ran = restricted_rabbitmq.rpartition("/")[2], Path(site.folder, "ran")
    site.write(SHOP)
    with site.worker():
        site.run("celery", "--app=celery_platform.worker:app", "call", "fails", "--args=[1]")
        wait_for("the dead letter", lambda: json.loads(cli(site, "dead-letters", "list", "--json").stdout))
    (queue,) = (row["name"] for row in json.loads(cli(site, "backlog", "totals", "--json").stdout)["queues"])
    cli(site, "pause", queue)
    site.run("python", "-c", SEND)
    tasks = list(rabbitmq_tasks.read(rabbit, vhost, [queue], Counter()))
    assert Counter(task.kind for task in tasks) == {"scheduled": 4, "queued": 1}
    letters = cli(site, "dead-letters", "list", "--json").stdout
    lines = cli(site, "recovery", "save").stdout.lstrip() + "".join(task.line for task in tasks)

    purge = f'[rabbit_amqqueue:purge(Queue) || Queue <- rabbit_amqqueue:list(<<"{vhost}">>)].'
    rabbitmq_node[1]("eval", purge)
    if target == "redis":
        site.secret(broker_password="")
        site.set(broker_url=f"{redis_url}/0")
    assert restore(site, lines, purged=["*"], only_dead_letters=True, dry_run=True) == ({}, {"purged": 1})
    assert restore(site, lines, revoked=["cancelled"]) == ({"dead_letters": 1, "scheduled": 1, "set_aside": 2}, {"revoked": 2})

    assert cli(site, "dead-letters", "list", "--json").stdout == letters
    waiting = [task.id for task in rabbitmq_tasks.read(rabbit, vhost, [queue], Counter(), only_ids=True)]
    assert sorted(waiting) == (["later", "paused", "soon"] if target == "rabbitmq" else [])
    assert restore(site, lines, revoked=["cancelled"], present=waiting)[0] == {}
    (row,) = json.loads(cli(site, "backlog", "list", "--json").stdout)["set_aside"]
    assert (row["task"], row["queue"], row["count"]) == ("works", queue, 2)
    assert json.loads(cli(site, "backlog", "totals", "--json").stdout)["set_aside"] == 2
    assert json.loads(cli(site, "backlog", "delete", "works", "--dry-run", "--json").stdout)["count"] == 2
    with site.worker():
        assert ran.read_text().split() == ["fails"]
        cli(site, "backlog", "replay", "works", "--yes")
        wait_for("the replayed tasks", lambda: ran.read_text().split() == ["fails", "works", "works"])
    assert json.loads(cli(site, "backlog", "list", "--json").stdout)["set_aside"] == []


def test_backup_reads_a_long_queue_in_order_and_delivers_nothing(rabbitmq: tuple[str, Callable[..., str]], rabbit: Rabbit) -> None:
    url, ids = rabbitmq[0], [*map(str, range(1100))]
    with Connection(url, password="guest") as connection:
        with connection.channel() as channel:
            channel.queue_declare(
                SET_ASIDE_QUEUE, durable=True, auto_delete=False, arguments={"x-queue-type": "quorum", "x-delivery-limit": 9}
            )
            for id in ids:
                channel.basic_publish(amqp.Message("{}", application_headers={"id": id}), routing_key=SET_ASIDE_QUEUE)
            # A returned message waits in another part of the queue's state.
            wait_for("a delivery", lambda: channel.basic_get(SET_ASIDE_QUEUE))
        channel = connection.default_channel
        wait_for("the messages", lambda: channel.queue_declare(SET_ASIDE_QUEUE, passive=True).message_count == len(ids))

        assert [task.id for task in rabbitmq_tasks.read(rabbit, url.rpartition("/")[2], [], Counter())] == ids

        returned, untouched = (channel.basic_get(SET_ASIDE_QUEUE) for _ in range(2))
    assert (returned.headers["id"], returned.headers["x-delivery-count"]) == ("0", 1)
    assert (untouched.headers["id"], untouched.delivery_info["redelivered"]) == ("1", False)


@pytest.mark.slow
def test_rabbitmq_stores_the_id_of_its_data(rabbit: Rabbit) -> None:
    assert [data_identity.in_rabbitmq(rabbit, new) for new in ("", "abc", "")] == ["", "abc", "abc"]
