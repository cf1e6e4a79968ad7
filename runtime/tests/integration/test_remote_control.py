"""Who may command workers, and what becomes of commands and events that nobody would send but an attacker: real brokers and services."""

from __future__ import annotations

import json
import os
import re
import struct
import time
from pathlib import Path
from typing import Any

import pytest
import redis
from amqp.exceptions import AMQPError
from celery import Celery
from celery.events.event import get_exchange

from celery_platform._control import authorization
from support.hostile import Hostile, deep, liar
from support.shop import store_of
from support.sites import Site, wait_for
from support.targets import on_redis_first, only_in_test_all
from support.watchers import monitoring, running, sites

__all__ = ["monitoring", "sites"]

NODE = "one@here"
#: Each ends a worker, takes work from it, or gives it work, if it is obeyed.
COMMANDS: dict[str, dict[str, Any]] = {
    "shutdown": {},
    "revoke": {"task_id": "precious"},
    "terminate": {"task_id": "precious", "signal": "KILL"},
    "hello": {"from_node": "other@here", "revoked": ["precious"]},
    "revoke_by_stamped_headers": {"headers": {"order": ["7"]}},
    "election": {"id": "1", "topic": "task", "action": {"task": "works", "args": [], "kwargs": {}, "options": {}}},
    "add_consumer": {"queue": "own"},
    "cancel_consumer": {"queue": "default"},
    "pool_shrink": {"n": 1},
    "time_limit": {"task_name": "works", "hard": 1},
    "rate_limit": {"task_name": "works", "rate_limit": "1/h"},
    "disable_events": {},
    "pool_restart": {"modules": ["antigravity"]},
    "dump_nothing": {},
}


def monitors(shop: Site) -> Celery:
    """Return an application that asks by the mailbox of monitors."""
    app = shop.producer()
    app.control.mailbox = authorization.monitor_mailbox(app.control.mailbox)
    return app


def ask(app: Celery, command: str, arguments: Any) -> Any:
    (answer,) = app.control.broadcast(command, arguments=arguments, reply=True, limit=1, timeout=10)
    return answer[NODE]


@on_redis_first("sites")
def test_monitoring_may_only_look(sites: tuple[Site, Site]) -> None:
    shop, _ = sites
    with shop.worker(f"--hostname={NODE}", "--queues=default") as worker:
        app = monitors(shop)
        for command, arguments in COMMANDS.items():
            assert "refused: monitoring is read-only" in ask(app, command, arguments)["error"], command
        assert "default" in json.dumps(ask(app, "active_queues", {}))
        result = app.send_task("works", task_id="precious", stamped_headers=["order"], order="7")
        wait_for("the task", lambda: f"Task works[{result.id}] succeeded" in shop.log())
        assert worker.poll() is None
    # What a setting names is taken.
    shop.set(monitor_commands='["revoke"]')
    with shop.worker(f"--hostname={NODE}", "--queues=default"):
        assert "flagged as revoked" in ask(monitors(shop), "revoke", {"task_id": "other"})["ok"]
        assert "refused" in ask(monitors(shop), "shutdown", {})["error"]


@pytest.mark.parametrize("sites", ["redis"], indirect=True)
def test_no_answer_reaches_a_queue_of_tasks(sites: tuple[Site, Site], monitoring: redis.Redis) -> None:
    shop, _ = sites
    app = monitors(shop)
    # Monitoring may write the table by which the worker finds where its answer goes.
    monitoring.sadd("shop:_kombu.binding.reply.inspect.pidbox", "\x06\x16".join(("mine", "", "mail")), "no entry")
    with shop.worker(f"--hostname={NODE}", "--queues=default"), app.connection_for_write() as connection:
        # It follows its three mailboxes, and no events.
        wait_for("its mailboxes", lambda: monitoring.pubsub_numpat() == 3)
        exchange = app.control.mailbox.exchange(connection.default_channel)
        for reply_to in {"exchange": "reply.inspect.pidbox", "routing_key": "mine"}, {"exchange": "", "routing_key": "mail"}:
            question = {"method": "ping", "ticket": "1", "reply_to": reply_to}
            connection.Producer().publish(question, exchange=exchange, declare=[exchange])
        assert ask(app, "ping", {}) == {"ok": "pong"}
        assert "reply_to must specify the exchange" in shop.log()
    assert monitoring.llen("shop:mail") == 0


#: Of the application, and wrong: in its argument, or since a setting does not name it. Most of them end a worker that obeys.
WRONG: list[tuple[str, dict[str, Any]]] = [
    ("time_limit", {"task_name": "works", "hard": "soon"}),
    ("time_limit", {"task_name": "works", "soft": [1]}),
    ("time_limit", {"task_name": {}}),
    ("rate_limit", {"task_name": "works", "rate_limit": "nan/s"}),
    ("rate_limit", {"task_name": "works", "rate_limit": "-1/s"}),
    ("revoke", {"task_id": [{"a": 1}]}),
    ("revoke", {"task_id": "x" * 100_000}),
    ("revoke", {"task_id": "1", "terminate": True, "signal": "NONE"}),
    ("revoke_by_stamped_headers", {"headers": ["order"]}),
    ("revoke_by_stamped_headers", {"headers": "order"}),
    ("add_consumer", {"queue": "own"}),
    ("add_consumer", {"queue": {"a": 1}}),
    ("cancel_consumer", {"queue": None}),
    ("pool_grow", {"n": 10_000}),
    ("pool_grow", {"n": -5}),
    ("pool_shrink", {}),
    ("election", COMMANDS["election"]),
    ("pool_restart", COMMANDS["pool_restart"]),
    ("query_task", {"ids": [{}]}),
    ("ping", {"state": 1}),
    ("shutdown", {"self": 1, "state": 2}),
    ("nothing", {}),
]


@only_in_test_all
def test_a_command_of_a_wrong_form_is_an_error_in_its_answer(sites: tuple[Site, Site]) -> None:
    shop, _ = sites
    app = shop.producer()
    with shop.worker(f"--hostname={NODE}", "--queues=default") as worker:
        for command, arguments in WRONG:
            assert "error" in ask(app, command, arguments), (command, arguments)
        result = app.send_task("works", stamped_headers=["order"], order="7")
        wait_for("the task", lambda: f"Task works[{result.id}] succeeded" in shop.log())
        assert "new rate limit" in ask(app, "rate_limit", {"task_name": "works", "rate_limit": "100/s"})["ok"]
        assert worker.poll() is None


# --- What no service of ours would send ---

EVENT = {"hostname": NODE, "timestamp": 1.5e9, "utcoffset": 0, "pid": 1, "clock": 5}
HEARTBEAT = EVENT | {"type": "worker-heartbeat", "freq": 2.0, "active": 0, "processed": 1, "loadavg": [0.1, 0.2, 0.3], "sw_ver": "5"}
TASK = EVENT | {"type": "task-received", "uuid": "1", "name": "works", "args": "()", "kwargs": "{}", "parent_id": "2", "root_id": "1"}
TASK |= {"retries": 0, "eta": None, "expires": None, "runtime": 0.1, "result": "1"}
#: Bodies of messages; most of them ended something.
TRIVIAL = [
    *(None, [], {}, 5, "x", [5], [None, [HEARTBEAT]], {"type": 5}),
    *(HEARTBEAT | wrong for wrong in ({"timestamp": "now"}, {"clock": "x"}, {"clock": 2**62}, {"hostname": [1]}, {"event": 5})),
    *(TASK | wrong for wrong in ({"uuid": {}}, {"timestamp": 1e300}, {"type": "task-"})),
]
KINDS = ("task-sent", "task-started", "task-failed", "task-x", "worker-online", "worker-elect")
TYPES = (*["application/json"] * 8, "application/x-python-serialize", "application/octet-stream", "text/plain", "application/x-yaml", "")
#: Harmless as they stand here, and nearly so when one place is another.
ASKED: list[tuple[str, dict[str, Any]]] = [
    *((command, arguments) for command, arguments in WRONG if command not in ("pool_grow", "shutdown")),
    *((command, {}) for command in ("ping", "stats", "conf", "report", "scheduled", "heartbeat")),
    ("registered", {"taskinfoitems": ["rate_limit"]}),
    ("revoke", {"task_id": ["1", "2"]}),
    ("time_limit", {"task_name": "other", "hard": 100, "soft": 90}),
]


class Attack:
    """Writes to the exchanges of events, commands and answers whatever comes from a seed."""

    def __init__(self, app: Celery, seed: int) -> None:
        self.app, self.hostile, self.chance = app, Hostile(seed), Hostile(seed).random
        self.sent = 0
        self.connect()

    def connect(self) -> None:
        self.connection = self.app.connection_for_write()
        self.producer = self.connection.Producer(auto_declare=False)
        mailboxes = self.app.control.mailbox, authorization.monitor_mailbox(self.app.control.mailbox)
        for exchange in (get_exchange(self.connection), *(mailbox.exchange for mailbox in mailboxes)):
            exchange(self.producer.channel).declare()

    def send(self, count: int) -> None:
        """Send about as many; what a broker or a client refuses to carry is left out."""
        for body in [*(json.dumps(body) for body in TRIVIAL), deep(100_000), "{", ""]:
            for exchange, key in (("celeryev", "worker.heartbeat"), ("celery.pidbox", ""), ("inspect.pidbox", "")):
                self._publish(exchange, key, body, "application/json", {})
                self._publish_raw(exchange, key, body)
                properties = {"delivery_info": {"routing_key": key}, "delivery_tag": "1"}
                self._publish_raw(exchange, key, json.dumps({"body": 2**31, "properties": properties}))
        while self.sent < count:
            exchange, key, body = self.chance.choice((self._event, self._command))()
            headers = self.hostile.spoiled({"clock": 1, "hostname": NODE, "expires": 0, "ticket": "1"})
            self._publish(exchange, key, body, self.chance.choice(TYPES), headers)
        self.connection.close()

    def _event(self) -> tuple[str, str, str]:
        good: dict[str, Any] = self.chance.choice((HEARTBEAT, TASK)) | {"timestamp": time.time()}
        good |= {"type": self.chance.choice((*KINDS, good["type"])), "uuid": str(self.chance.random())}
        event = self.chance.choice((good, self.hostile.spoiled(good), self.hostile.spoiled([good, good])))
        return "celeryev", self.chance.choice(("worker.heartbeat", "worker.elect", "task.sent", "x")), json.dumps(event)

    def _command(self) -> tuple[str, str, str]:
        name = self.chance.choice(("celery", "inspect"))
        method, arguments = self.chance.choice(ASKED if name == "celery" else [*ASKED, *COMMANDS.items()])
        reply_to = {"exchange": f"reply.{name}.pidbox", "routing_key": self.chance.choice(("1", "default"))}
        command = {"method": method, "arguments": arguments, "destination": None, "pattern": None, "matcher": None}
        return f"{name}.pidbox", "", json.dumps(self.hostile.spoiled(command | {"ticket": "1", "reply_to": reply_to}))

    def _publish(self, exchange: str, key: str, body: str, content_type: str, headers: Any) -> None:
        self.sent += 1
        if self.chance.random() < 0.3:
            delivery = {"exchange": exchange, "routing_key": key}
            whole = {"body": body, "content-type": content_type, "content-encoding": "utf-8", "headers": headers}
            whole["properties"] = {"delivery_info": delivery, "delivery_tag": "1", "delivery_mode": 2, "priority": 0}
            self._publish_raw(exchange, key, json.dumps(self.hostile.spoiled(whole)))
        try:
            options = {"content_type": content_type, "content_encoding": "utf-8", "headers": headers}
            self.producer.publish(body, exchange=exchange, routing_key=key, **options)
        except (ArithmeticError, AttributeError, TypeError, ValueError, struct.error, AMQPError, OSError):
            # The client cannot write it, or RabbitMQ closes the connection for it.
            self.connection.close()
            self.connect()

    def _publish_raw(self, exchange: str, key: str, text: str) -> None:
        """Publish past kombu: to Redis, its user writes the whole message."""
        channel = self.producer.channel
        if hasattr(channel, "global_keyprefix"):
            assert channel.client.publish(f"/0.{exchange}{f'/{key}' if key else ''}", text)


def memory(pid: int) -> float:
    """Return the most MiB that a process has had in memory."""
    (peak,) = re.findall(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    return int(peak) / 1024


@on_redis_first("sites")
@pytest.mark.parametrize("count", [100, pytest.param(5000, marks=only_in_test_all)])
def test_no_event_and_no_command_ends_a_service(sites: tuple[Site, Site], count: int) -> None:
    shop, monitor = sites
    shop.may_fork = monitor.may_fork = False
    shop.set(gossip="true")
    app = shop.producer()
    with shop.worker(f"--hostname={NODE}", "--queues=default") as worker, running(monitor) as metrics, monitor.flower("--read-only") as get:
        wait_for("the worker", lambda: NODE in get("workers?json=1"))
        before = memory(worker.pid), memory(metrics.process.pid)
        Attack(app, int(os.environ.get("SEED", "1"))).send(count)
        assert ask(app, "ping", {}) == ask(monitors(shop), "ping", {}) == {"ok": "pong"}
        result = app.send_task("works", task_id="after-all")
        wait_for("the task", lambda: f"Task works[{result.id}] succeeded" in shop.log() or worker.poll() is not None)
        wait_for("the task in Flower", lambda: "SUCCESS" in get(f"task/{result.id}"))
        wait_for("the worker's heartbeat", lambda: metrics.scrape().get(("celery_worker_up", NODE)) == 1)
        # Not even what cannot be decoded is a dead letter.
        assert store_of(app).list() == []
        after = memory(worker.pid), memory(metrics.process.pid)
    print(f"{count} sent; MiB before {before}, after {after}")
    assert all(now - then < 60 for then, now in zip(before, after, strict=True))
    # A command may fail, but neither its mailbox nor the connection.
    assert not re.search("Connection to broker lost|Control command error", shop.log()), shop.log()
    log = metrics.log.read_text() + (monitor.folder / "flower.log").read_text()
    assert not re.search("Retrying (in|every)|Failed to capture|Exception in callback", log), log


@pytest.mark.parametrize("sites", ["redis"], indirect=True)
@only_in_test_all
def test_flower_shows_workers_whatever_another_one_answers(sites: tuple[Site, Site]) -> None:
    shop, monitor = sites
    monitor.environment["FLOWER_UNAUTHENTICATED_API"] = "true"
    hostile, answers = Hostile(1), []

    def answer() -> Any:
        answers.append(hostile.spoiled({"broker": {}, "pool": {"processes": [1]}, "consumer": {"broker": {}}}))
        return answers[-1]

    with shop.worker(f"--hostname={NODE}", "--queues=default"), monitor.flower("--read-only") as get:
        wait_for("the worker", lambda: NODE in get("workers?json=1"))
        with liar(monitors(shop), answer):
            for _ in range(10):
                get("api/workers?refresh=1")
        assert len(answers) >= 20
        assert NODE in get("workers")
        assert "default" in wait_for("the worker's page", lambda: get(f"worker/{NODE}"))
        assert NODE in wait_for("the worker's answers", lambda: get("api/workers?refresh=1"))
