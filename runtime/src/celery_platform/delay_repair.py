"""The command `celery-platform repair-delays`: frees retries that RabbitMQ 3 holds in its delay queues as dead-letter cycles.

Earlier releases with Celery before 5.6.3 published retries with the header `x-death` of their previous delay. RabbitMQ does not pass
such a message to a delay queue that the header names, and keeps it out of every consumer's reach. The repair has three steps:

1. `start` binds a temporary queue beside each delay queue, which receives a copy of each message that is routed there.
2. The operator restarts RabbitMQ, which routes the held messages again and lets go of them once the temporary queue has them. Its
   periodic retries do not: they wait for the delay queue's confirmation as well (rabbit_fifo_dlx_worker.erl, redeliver0, 3.10).
3. `finish` publishes the copies of held messages without the header, discards the others, and removes the temporary queue.

Each step can be repeated. An interruption can run a task twice; it loses none.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote, urlsplit, urlunsplit

import click

from celery_platform import broker, move
from celery_platform.console import open_site, read_settings
from celery_platform.dead_letters import Original, Store
from celery_platform.queues import DELAY
from celery_platform.settings import SecretStr
from celery_platform.versions import MAX_LEVEL, level_name

COPIES = "celery_delayed_repair"
#: Seconds without a new copy after which all have arrived.
SILENCE = 3
LEVELS = {level_name(level): level for level in range(MAX_LEVEL + 1)}
#: Exchanges and keys of the delay queues' own bindings. No delay queue passes messages to the highest one.
BINDINGS = [(level_name(level), "*." * (MAX_LEVEL - level) + "1.#") for level in range(MAX_LEVEL)]


def start(channel: Any, store: Store) -> int:
    """Begin to collect copies, and publish again the waiting tasks that would be held later; return their number.

    Args:
        channel: Of a user who may read the delay queues, and declare and bind a queue.
        store: Publishes the tasks.
    """
    channel.queue_declare(COPIES, durable=True, auto_delete=False, arguments={"x-queue-type": "quorum"})
    for exchange, key in BINDINGS:
        channel.queue_bind(COPIES, exchange, key)
    return sum(_repair_waiting(channel.connection, level, store) for level in range(MAX_LEVEL, 0, -1))


def finish(channel: Any, store: Store) -> int:
    """Publish again the tasks that were held, and remove the queue of copies; return their number. Takes the arguments of `start`.

    Raises:
        amqp.exceptions.NotFound: if no repair was started.
    """
    channel.queue_declare(COPIES, passive=True)
    repaired: set[tuple[Any, ...]] = set()
    while True:
        before = len(repaired)
        time.sleep(SILENCE)
        _repair_held(channel, store, repaired)
        if len(repaired) == before:
            break
    for exchange, key in BINDINGS:
        channel.queue_unbind(COPIES, exchange, key)
    time.sleep(SILENCE)
    _repair_held(channel, store, repaired)
    channel.queue_delete(COPIES)
    return len(repaired)


def _repair_waiting(connection: Any, level: int, store: Store) -> int:
    """Repair the messages of a delay queue whose way leads to a cycle; the others return to their places when the channel closes."""
    repaired = 0
    with connection.channel() as channel:
        for message in _messages(channel, level_name(level)):
            if _visited(message).intersection(_way(message, level - 1)):
                move.deliver(_original(message), store)
                message.ack()
                repaired += 1
    return repaired


def _repair_held(channel: Any, store: Store, repaired: set[tuple[Any, ...]]) -> None:
    for message in _messages(channel, COPIES):
        # A message that was just published has come by the highest exchange, and RabbitMQ has not looked for a cycle.
        level = LEVELS.get(message.delivery_info["exchange"], MAX_LEVEL)
        if level < MAX_LEVEL and _visited(message).intersection(_way(message, level)[:1]):
            original = _original(message)
            # A periodic retry before the restart leaves a second copy.
            identity = (original.id, original.retries, str(original.headers.get("eta")))
            if identity not in repaired:
                move.deliver(original, store)
                repaired.add(identity)
        message.ack()


def _messages(channel: Any, queue: str) -> Iterator[Any]:
    """Yield at most as many messages as a queue has now."""
    for _ in range(channel.queue_declare(queue, passive=True).message_count):
        message = channel.basic_get(queue)
        if message is None:
            return
        yield channel.message_to_python(message)


def _way(message: Any, level: int) -> list[str]:
    """Return the delay queues that a message has yet to pass, from a level downwards."""
    delay = DELAY.match(message.delivery_info["routing_key"])
    bits = delay[0].split(".") if delay else []
    return [level_name(lower) for lower in range(level, -1, -1) if bits and bits[MAX_LEVEL - lower] == "1"]


def _visited(message: Any) -> set[str]:
    """Return the queues that RabbitMQ takes for the start of a cycle: those since the message was last rejected."""
    visited = set()
    deaths = message.headers.get("x-death")
    for death in deaths if isinstance(deaths, list) else ():
        if isinstance(death, dict):
            if death.get("reason") == "rejected":
                break
            visited.add(str(death.get("queue")))
    return visited


def _original(message: Any) -> Original:
    return Original.of(message, DELAY.sub("", message.delivery_info["routing_key"]))


def _as_user(url: str, user: str, password: str) -> str:
    nodes = [urlsplit(node) for node in url.split(";")]
    renamed = [node._replace(netloc=f"{quote(user, safe='')}@{node.netloc.rpartition('@')[2]}") for node in nodes]
    return broker.with_password(";".join(map(urlunsplit, renamed)), SecretStr(password))


@click.command("repair-delays")
@click.option("--user", help="Vhost administrator, whose password is read from standard input. Defaults to the application's user.")
@click.argument("step", type=click.Choice(["start", "finish"]))
def command(user: str | None, step: str) -> None:
    """Release retries that RabbitMQ 3 has blocked as dead-letter cycles, and the countdown tasks queued behind them.

    Run `start`, restart each RabbitMQ node, then run `finish`.
    """
    settings = read_settings()
    if not settings.uses_rabbitmq:
        raise click.ClickException("This command requires a RabbitMQ broker.")
    url = _as_user(settings.broker_url, user, sys.stdin.readline().rstrip("\n")) if user else None
    with open_site() as (app, store), app.connection_for_write(url, transport_options={"declare": True}) as connection:
        connection.ensure_connection(max_retries=3)
        repaired = (start if step == "start" else finish)(connection.default_channel, store)
    click.echo(f"{repaired} tasks repaired")
    if step == "start":
        click.echo("Now restart each RabbitMQ node, one at a time. Then run: celery-platform repair-delays finish")
