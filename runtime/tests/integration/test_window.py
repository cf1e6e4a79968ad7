"""Bulk moves to RabbitMQ lose nothing when a window is refused or interrupted."""

import os
import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack

import pytest
from kombu import Connection, Queue

from celery_platform._brokers.rabbitmq.window import SIZE
from support.brokers import running_rabbitmq
from support.limited_site import LimitedSite
from support.relay import Relay
from support.sites import free_port

COUNT = 450
IDS = [f"task-{number:03}" for number in reversed(range(COUNT))]
REPLAY = "dead-letters replay --all --yes"


def queued(url):
    found = []
    with Connection(url, password="guest") as connection, connection.channel() as channel:
        length = Queue("default")(channel).queue_declare(passive=True).message_count
        channel.basic_consume("default", callback=lambda message: found.append(message.headers["id"]))
        while len(found) < length:
            connection.drain_events(timeout=30)
    return found


def with_letters(site, url):
    site.set(broker_url=url)
    shop = LimitedSite(site)
    shop.store_dead_letters(IDS)
    return shop


def test_refused_part_of_a_window_stays_in_the_source(site, rabbitmq):
    url, control = rabbitmq
    shop = with_letters(site, url)
    control("set_policy", "full", "^default$", '{"max-length": 150, "overflow": "reject-publish"}')

    shop.command(REPLAY, status=1)
    assert 150 <= len(queued(url)) < COUNT
    control("clear_policy", "full")
    shop.command(REPLAY)

    assert sorted(queued(url), reverse=True) == IDS


@pytest.mark.slow
@pytest.mark.parametrize("victim", ["mover", "broker"])
def test_kill_in_the_middle_of_a_window_loses_no_task(site, tmp_path_factory, victim):
    folder, port = tmp_path_factory.mktemp("node"), free_port()
    url, node = f"amqp://guest@127.0.0.1:{port}//", (folder, f"listeners.tcp.1 = 127.0.0.1:{port}\n", f"window{port}")
    with ExitStack() as stack:
        control, relay = stack.enter_context(running_rabbitmq(*node)), stack.enter_context(Relay(url))
        shop = with_letters(site, relay.url)
        # This declares the queue. RabbitMQ 3.10 does not recover a quorum queue that it created just before the kill.
        shop.command(f"dead-letters replay {IDS[0]}")
        relay.hold(IDS[250].encode())
        command = [sys.executable, "-m", "celery_platform.cli", *REPLAY.split()]
        with subprocess.Popen(command, cwd=site.folder, env=site.environment, stderr=subprocess.PIPE, text=True) as mover:
            assert relay.holding.wait(60)
            os.kill(mover.pid if victim == "mover" else int(control("eval", "list_to_integer(os:getpid()).")), signal.SIGKILL)
            relay.release()
            assert ("outcome is unknown" in mover.communicate()[1]) == (victim == "broker")
        if victim == "broker":
            stack.enter_context(running_rabbitmq(*node))
        shop.command(REPLAY)
        copies = Counter(queued(url))

    assert (sorted(copies, reverse=True), list(copies)[:200]) == (IDS, IDS[:200])
    assert copies.total() - COUNT <= (SIZE if victim == "mover" else 2 * SIZE)
