"""Backups of both brokers and their restores, with the modules' own code and the application's restricted user."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import amqp
import pytest
import redis
from ansible_collections.celery_platform.stack.plugins.module_utils.backups import data_identity, rabbitmq_tasks
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq import programs
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import Rabbit
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.erlang import script
from ansible_collections.celery_platform.stack.plugins.modules import redis_load
from kombu import Connection

from celery_platform._core.layout import OLD_SET_ASIDE_QUEUE
from celery_platform._operations.old_set_aside import ORIGIN_HEADER
from support.node_control import rabbit
from support.sentinels import Servers
from support.shop import SHOP
from support.sites import Site, cli, wait_for

__all__ = ["rabbit"]

SEND = """
from celery_platform.worker import app
for id in ("later", "revoked", "cancelled"):
    app.send_task("echo", (id,), task_id=id, countdown=100_000)
app.send_task("works", task_id="soon", countdown=100_000, headers={"eta": "2020-01-01T00:00:00+00:00"})
app.send_task("works", task_id="sooner", countdown=1000, headers={"eta": "2019-01-01T00:00:00+00:00"})
app.send_task("works", task_id="waiting", priority=5)
app.send_task("works", task_id="waiting", priority=5)
app.control.revoke("revoked")
"""
SEND_COUNTDOWNS = """
from celery_platform.worker import app
for number in range(600):
    app.send_task("works", task_id=str(number), countdown=1 + number % 31)
"""
ORDERED = """
from celery import Celery
app = Celery("shop")

@app.task(name="note", bind=True)
def note(self, name):
    with open("ran", "a", encoding="utf-8") as file:
        file.write(f"{name}{self.request.retries} ")
"""
SEND_IN_ORDER = """
from celery_platform.worker import app
for name, options in {"c": {}, "a": {"compression": "gzip"}, "b": {"retries": 2}, "é": {}}.items():
    app.send_task("note", (name,), task_id=name, **options)
"""
CHORDS = """
import os, time
from celery import Celery
app = Celery("shop")

@app.task(name="part")
def part(*names):
    open(f"started-{names[-1]}", "w").close()
    while names[-1] == "slow" and not os.path.exists("go"):
        time.sleep(0.05)
    return names[-1]

@app.task(name="total")
def total(results):
    with open("ran", "a") as file:
        file.write(" ".join(results) + "\\n")
"""
SEND_CHORD = """
from celery import chord
from celery_platform.worker import app
quick, slow, last = (app.signature("part", (name,)).set(task_id=name) for name in ("quick", "slow", "last"))
chord([quick, {member}])(app.signature("total"))
"""


def restore(
    site: Site, lines: str, *options: str, present: Any = (), has_lost_results: bool = False, **situation: Any
) -> tuple[dict[str, int], dict[str, int]]:
    request = json.dumps({"situation": situation, "present": present, "has_lost_results": has_lost_results})
    output = cli(site, "recovery", "load", *options, input=f"{request}\n{lines}").stdout
    answer = json.loads(output.splitlines()[-1])["celery-platform"]
    return answer["added"], answer["omitted"]


def letters(site: Site, *options: str) -> list[dict[str, Any]]:
    return json.loads(cli(site, "dead-letters", "list", "--json", *options).stdout)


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
    site.run("python", "-c", SEND)
    tasks = list(rabbitmq_tasks.read(rabbit, vhost, [queue], []))
    assert Counter(task.kind for task in tasks) == {"scheduled": 5, "queued": 2}
    (failure,) = letters(site)
    lines = cli(site, "recovery", "save").stdout.lstrip() + "".join(task.line for task in tasks)

    purge = f'[rabbit_amqqueue:purge(Queue) || Queue <- rabbit_amqqueue:list(<<"{vhost}">>)].'
    rabbitmq_node[1]("eval", purge)
    if target == "redis":
        site.secret(broker_password="")
        site.set(broker_url=f"{redis_url}/0")
    assert restore(site, lines, "--dry-run", replayed=[failure["id"]], only_dead_letters=True, is_lost=False) == ({}, {"replayed": 1})
    assert restore(site, lines, revoked=["cancelled"]) == ({"doubtful": 1, "scheduled": 1, "restored": 4}, {"revoked": 2})

    assert letters(site, "--reason=failed") == [failure | {"may_have_run": True}]
    assert [letter["id"].partition("~")[0] for letter in letters(site, "--reason=restored")] == ["waiting", "waiting", "sooner", "soon"]
    waiting = [task.id for task in rabbitmq_tasks.read(rabbit, vhost, [queue], [], only_ids=True)]
    assert waiting == (["later"] if target == "rabbitmq" else [])
    assert restore(site, lines, revoked=["cancelled"], present=waiting)[0] == {}
    assert json.loads(cli(site, "backlog", "totals", "--json").stdout)["dead_letters"] == 5
    assert "Skipped 4 tasks from a backup" in cli(site, "dead-letters", "replay", "--all", "--yes").stdout
    assert len(letters(site)) == 5
    with site.worker():
        assert ran.read_text().split() == ["fails"]
        cli(site, "dead-letters", "replay", "--all", "--reason=restored", "--yes")
        wait_for("the replayed tasks", lambda: ran.read_text().split() == ["fails", *["works"] * 4])
    assert letters(site, "--reason=restored") == []


@pytest.mark.needs("root")
def test_tasks_of_a_redis_backup_run_in_order_and_outlast_the_maximum(site: Site, tmp_path: Path) -> None:
    with Servers(tmp_path) as servers:
        port, ran = servers.redis(requirepass="secret"), Path(site.folder, "ran")
        server = {"address": "127.0.0.1", "port": port, "service": "", "user": "redis", "passwords": ["secret"], "tls": {}}
        site.write(ORDERED)
        site.set(broker_url=f"redis://127.0.0.1:{port}/0", key_prefix="shop:", dead_letters_max="1")
        site.secret(broker_password="secret")
        site.run("python", "-c", SEND_IN_ORDER)
        client = redis.Redis(port=port, password="secret")
        client.save()
        backup = Path(client.config_get("dir")["dir"], client.config_get("dbfilename")["dbfilename"]).rename(tmp_path / "backup.rdb")
        client.flushall()

        assert redis_load.work(server, str(backup))["added"] == {"restored": 4}
        with site.worker("--concurrency=1"):
            site.run("celery", "--app=celery_platform.worker:app", "call", "note")
            wait_for("a failure", lambda: letters(site, "--reason=failed"))
            assert len(letters(site, "--reason=restored")) == 4
            cli(site, "dead-letters", "replay", "--all", "--reason=restored", "--yes")
            wait_for("the replayed tasks", lambda: ran.exists() and ran.read_text() == "c0 a0 b2 é0 ")


@pytest.mark.needs("root")
@pytest.mark.parametrize(("member", "last"), [("slow", "slow"), ("slow | last", "last")])
def test_chord_whose_last_task_ended_before_the_restore_runs_its_body_once(site: Site, tmp_path: Path, member: str, last: str) -> None:
    with Servers(tmp_path) as servers:
        port, ran = servers.redis(requirepass="secret"), Path(site.folder, "ran")
        server = {"address": "127.0.0.1", "port": port, "service": "", "user": "redis", "passwords": ["secret"], "tls": {}}
        site.write(CHORDS)
        site.set(broker_url=f"redis://127.0.0.1:{port}/0", result_backend=f"redis://127.0.0.1:{port}/1", key_prefix="shop:")
        site.secret(broker_password="secret", result_backend_password="secret")
        client = redis.Redis(port=port, password="secret")
        with site.worker("--concurrency=2"):
            site.run("python", "-c", SEND_CHORD.format(member=member))
            wait_for("the slow task", Path(site.folder, "started-slow").exists, why=site.log)
            wait_for("the quick task", lambda: client.hlen("shop:unacked") == 1 and "[quick] succeeded" in site.log(), why=site.log)
            client.save()
            backup = Path(client.config_get("dir")["dir"], client.config_get("dbfilename")["dbfilename"]).rename(tmp_path / "backup.rdb")
            client.flushall()
            Path(site.folder, "go").touch()
            wait_for("the last task", lambda: f"[{last}] succeeded" in site.log(), why=site.log)

            # The second round finds the chord ended.
            for runs in (2, 3):
                redis_load.work(server, str(backup))
                (letter,) = letters(site)
                assert (letter["id"], letter["reason"]) == ("slow", "restored")
                assert "that chord may wait" in letter["error"]
                cli(site, "dead-letters", "replay", "slow")
                wait_for("the replay", lambda runs=runs: site.log().count(f"[{last}] succeeded") == runs, why=site.log)
                wait_for("the body", lambda: ran.exists() and not client.exists("shop:unacked"), why=site.log)

        assert ran.read_text() == f"quick {last}\n"


@pytest.mark.needs("root")
def test_chord_on_rabbitmq_ends_after_a_loss_of_the_results(site: Site, restricted_rabbitmq: str, rabbit: Rabbit, tmp_path: Path) -> None:
    with Servers(tmp_path) as servers:
        port, ran = servers.redis(requirepass="secret"), Path(site.folder, "ran")
        server = {"address": "127.0.0.1", "port": port, "service": "", "user": "redis", "passwords": ["secret"], "tls": {}}
        site.write(CHORDS)
        site.set(result_backend=f"redis://127.0.0.1:{port}/1", key_prefix="shop:")
        site.secret(result_backend_password="secret")
        client = redis.Redis(port=port, password="secret")
        site.run("python", "-c", SEND_CHORD.format(member="slow"))
        (queue,) = (row["name"] for row in json.loads(cli(site, "backlog", "totals", "--json").stdout)["queues"])
        lines = "".join(task.line for task in rabbitmq_tasks.read(rabbit, restricted_rabbitmq.rpartition("/")[2], [queue], []))
        client.save()
        backup = Path(client.config_get("dir")["dir"], client.config_get("dbfilename")["dbfilename"]).rename(tmp_path / "backup.rdb")
        client.flushall()
        Path(site.folder, "go").touch()
        with site.worker("--concurrency=1"):
            wait_for("the header", lambda: site.log().count("] succeeded") == 2, why=site.log)
            redis_load.work(server, str(backup))
            assert not ran.exists()

            assert restore(site, lines, is_lost=False, has_lost_results=True) == ({"restored": 2}, {})
            cli(site, "dead-letters", "replay", "--all", "--reason=restored", "--yes")
            wait_for("the replays and the body", lambda: site.log().count("] succeeded") == 5, why=site.log)

        assert ran.read_text() == "quick slow\n"


def test_running_worker_reads_the_restored_revokes(site: Site, restricted_rabbitmq: str) -> None:
    site.write(SHOP)
    send = "from celery_platform.worker import app; app.send_task('works', task_id='later-step')"
    with site.worker():
        # The revoke is newer than the task, as it is for a later step of a restored workflow.
        restore(site, json.dumps({"saved": "revoke", "revoke": '"later-step"', "time": time.time() + 3600}) + "\n")
        cli(site, "recovery", "announce")
        site.run("python", "-c", send)
        wait_for("the task", lambda: "Discarding revoked" in site.log() or "succeeded" in site.log(), why=site.log)

    assert not Path(site.folder, "ran").exists()


def declare(channel: Any, name: str, **arguments: Any) -> None:
    channel.queue_declare(name, durable=True, auto_delete=False, arguments={"x-queue-type": "quorum", "x-delivery-limit": 9, **arguments})


def test_backup_reads_a_long_queue_in_order_and_delivers_nothing(rabbitmq: tuple[str, Callable[..., str]], rabbit: Rabbit) -> None:
    url, ids = rabbitmq[0], [*map(str, range(1100))]
    with Connection(url, password="guest") as connection:
        prefetching = connection.channel()
        declare(prefetching, "mail")
        for id in ids:
            prefetching.basic_publish(amqp.Message("{}", application_headers={"id": id}), routing_key="mail")
        wait_for("a delivery", lambda: prefetching.basic_get("mail"))
        # A returned message waits in another part of the queue's state.
        with connection.channel() as channel:
            wait_for("a delivery", lambda: channel.basic_get("mail"))
        channel = connection.default_channel
        wait_for("the messages", lambda: channel.queue_declare("mail", passive=True).message_count == len(ids) - 1)

        assert [task.id for task in rabbitmq_tasks.read(rabbit, url.rpartition("/")[2], ["mail"], [])] == ids

        returned, untouched = (channel.basic_get("mail") for _ in range(2))
    assert (returned.headers["id"], returned.headers["x-delivery-count"]) == ("1", 1)
    assert (untouched.headers["id"], untouched.delivery_info["redelivered"]) == ("2", False)


def test_backup_has_countdowns_in_transit_and_unlisted_queues(rabbitmq: tuple[str, Callable[..., str]], rabbit: Rabbit) -> None:
    url, forwarding = rabbitmq[0], {"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once"}
    with Connection(url, password="guest") as connection:
        channel = connection.default_channel
        declare(channel, "celery_delayed_3", **forwarding, **{"x-overflow": "reject-publish"})
        declare(channel, "removed")
        declare(channel, "foreign")
        channel.exchange_declare("tasks:removed", "direct")
        for name in ("celery_delayed_3", "removed", "foreign"):
            channel.basic_publish_confirm(amqp.Message("{}", application_headers={"id": name}), routing_key=name)
        channel.basic_reject(wait_for("a delivery", lambda: channel.basic_get("celery_delayed_3")).delivery_tag, requeue=False)

        assert [task.id for task in rabbitmq_tasks.read(rabbit, url.rpartition("/")[2], [], [])] == ["celery_delayed_3", "removed"]


@pytest.mark.slow
def test_backup_has_countdowns_that_move_while_it_reads(site: Site, restricted_rabbitmq: str, rabbit: Rabbit) -> None:
    site.write(SHOP)
    (queue,) = (row["name"] for row in json.loads(cli(site, "backlog", "totals", "--json").stdout)["queues"])
    site.run("python", "-c", SEND_COUNTDOWNS)

    for _ in range(3):
        tasks = rabbitmq_tasks.read(rabbit, restricted_rabbitmq.rpartition("/")[2], [queue], [])
        assert {task.id for task in tasks} == {*map(str, range(600))}


@pytest.mark.slow
@pytest.mark.parametrize("is_removed", [False, True])
def test_queue_that_answers_late_is_not_mistaken_for_empty(
    rabbitmq: tuple[str, Callable[..., str]], rabbit: Rabbit, is_removed: bool
) -> None:
    url, vhost = rabbitmq[0], rabbitmq[0].rpartition("/")[2]
    with Connection(url, password="guest") as connection:
        declare(connection.default_channel, "mail")
        connection.default_channel.basic_publish_confirm(amqp.Message("{}", application_headers={"id": "one"}), routing_key="mail")
    suspend = f"""
        {{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{vhost}">>, queue, <<"mail">>)),
        spawn(fun() -> erlang:suspend_process(whereis(element(1, amqqueue:get_pid(Queue)))), timer:sleep(10000) end), ok."""
    rabbit("eval", suspend)

    if is_removed:
        assert "full" in rabbit("eval", script(programs.READY_COUNT, programs.REMOVE_QUEUES, User="test", Keys=[(vhost, "mail")]))
    assert [task.id for task in rabbitmq_tasks.read(rabbit, vhost, ["mail"], [])] == ["one"]


def test_set_aside_tasks_of_0_10_0_become_dead_letters(
    site: Site, restricted_rabbitmq: str, rabbitmq: tuple[str, Callable[..., str]]
) -> None:
    site.write(SHOP)
    with Connection(rabbitmq[0], password="guest") as connection:
        declare(connection.default_channel, OLD_SET_ASIDE_QUEUE)
        for id in "bca":
            message = amqp.Message("{}", application_headers={"id": id, "task": "works", ORIGIN_HEADER: "mail 1700000000"})
            connection.default_channel.basic_publish_confirm(message, routing_key=OLD_SET_ASIDE_QUEUE)

    assert cli(site, "requeue-legacy").stdout == "3 tasks are now dead letters\n"
    assert cli(site, "requeue-legacy").stdout == "0 tasks are now dead letters\n"
    assert [(letter["id"], letter["queue"], letter["reason"]) for letter in letters(site)] == [(id, "mail", "restored") for id in "bca"]


@pytest.mark.slow
def test_data_id_is_lost_with_its_vhost(rabbit: Rabbit, tmp_path: Path) -> None:
    rabbit("add_vhost", "identified")
    assert data_identity.in_rabbitmq(rabbit) == {}
    for new in ("abc", "def"):
        assert data_identity.in_rabbitmq(rabbit, new, ["identified", "missing"]) == {"*": new, "identified": new}
    rabbit("export_definitions", str(tmp_path / "definitions.json"))

    rabbit("delete_vhost", "identified")
    rabbit("import_definitions", str(tmp_path / "definitions.json"))

    assert data_identity.in_rabbitmq(rabbit) == {"*": "def"}
