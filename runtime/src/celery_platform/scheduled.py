"""The commands `celery-platform scheduled …`: tasks whose time is to come, as Redis keeps them (redis_transport.py).

RabbitMQ keeps them in queues where nobody can look for one; there they can only be cancelled, by their ids.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from functools import partial
from typing import Any

import click
from celery import Celery
from kombu.utils.encoding import bytes_to_str

from celery_platform.console import check_choice, confirm, open_site, print_table, printable, read_arguments, read_settings, report, shown
from celery_platform.dead_letters import OF_FORM, Original, storable
from celery_platform.redis_transport import is_installed, tasks_key, times_key, wake_key

#: Seconds that workers have to say that they cancelled something.
REPLY_TIMEOUT = 3
#: The last second of the year 9999, which is as far as a datetime goes.
LATEST = 253_402_300_799


@dataclass(frozen=True)
class ScheduledTask:
    """A task, the time from which on it may run, in seconds since the epoch, and its tag in Redis."""

    tag: bytes
    time: float
    original: Original

    @property
    def id(self) -> str:
        """The task's id."""
        return storable(self.original.id)


class ScheduledTasks:
    """The scheduled tasks of an application's queues."""

    def __init__(self, channel: Any, client: Any, queues: Iterable[str]) -> None:
        self.channel, self.client, self.queues = channel, client, queues

    def list(self) -> list[ScheduledTask]:
        """Return all that can be read, the next one first."""
        found = []
        for queue in self.queues:
            times = self.client.zrange(times_key(queue), 0, -1, withscores=True)
            with self.client.pipeline(transaction=False) as pipe:
                for tag, _ in times:
                    pipe.hget(tasks_key(queue), tag)
                payloads = pipe.execute()
            for (tag, when), payload in zip(times, payloads, strict=True):
                # One that has just been due is no more.
                if payload:
                    found.append(ScheduledTask(tag, min(max(when, 0), LATEST), self._original(payload, queue)))
        return sorted(found, key=lambda task: task.time)

    def _original(self, payload: bytes, queue: str) -> Original:
        try:
            return Original.of(self.channel.Message(json.loads(payload), channel=self.channel), queue)
        except OF_FORM:
            return Original(
                queue=queue,
                exchange="",
                routing_key=queue,
                body=payload,
                content_type=None,
                content_encoding=None,
                headers={},
                properties={},
            )

    def cancel(self, task: ScheduledTask) -> bool:
        """Remove a task; tell whether it was still there."""
        queue = task.original.queue
        removed = self.client.zrem(times_key(queue), task.tag)
        if removed:
            self.client.hdel(tasks_key(queue), task.tag)
        return bool(removed)

    def run_now(self, task: ScheduledTask) -> bool:
        """Let a task be due; tell whether it was still to come."""
        return bool(self.client.transaction(partial(self._run_now, task), tasks_key(task.original.queue), value_from_callable=True))

    def _run_now(self, task: ScheduledTask, pipe: Any) -> bool:
        queue = task.original.queue
        payload = pipe.hget(tasks_key(queue), task.tag)
        pipe.multi()
        if not payload:
            return False
        message = json.loads(bytes_to_str(payload))
        # Or its worker would put it back.
        message["headers"]["eta"] = None
        pipe.zadd(times_key(queue), {task.tag: 0}).hset(tasks_key(queue), task.tag, json.dumps(message)).zadd(wake_key(queue), {"": 0})
        return True


@contextmanager
def _tasks() -> Iterator[tuple[Celery, ScheduledTasks | None]]:
    """Yield the application, and its scheduled tasks if the broker can show them."""
    with open_site() as (app, _):
        if not read_settings().uses_redis_broker:
            yield app, None
            return
        if not is_installed():
            raise click.ClickException("With kombu's Redis transport, workers hold the scheduled tasks. Use `celery inspect scheduled`.")
        with app.pool.acquire(block=True) as connection:
            channel = connection.default_channel
            with channel.conn_or_acquire() as client:
                yield app, ScheduledTasks(channel, client, list(app.amqp.queues))


def _of_redis(tasks: ScheduledTasks | None) -> ScheduledTasks:
    if tasks is None:
        raise click.ClickException(
            "Scheduled tasks cannot be inspected on RabbitMQ. To cancel a task by its ID, run `celery-platform scheduled cancel ID`."
        )
    return tasks


@click.group()
def scheduled() -> None:
    """Manage tasks whose countdown or ETA is not yet due."""


def _filters(command: Callable[..., None]) -> Callable[..., None]:
    for option in (
        click.option("--queue", help="Select tasks from this queue."),
        click.option("--task", help="Select tasks by name. The wildcards * and ? are allowed."),
        click.option("--within", type=click.IntRange(min=0), metavar="SECONDS", help="Select tasks that are due within this many seconds."),
    ):
        command = option(command)
    return command


def _chosen(tasks: ScheduledTasks, queue: str | None, task: str | None, within: int | None) -> list[ScheduledTask]:
    if queue is not None and queue not in tasks.queues:
        raise click.ClickException(f"The queue {printable(queue)} is not declared, so its scheduled tasks cannot be read.")
    return [
        each
        for each in tasks.list()
        if queue in (None, each.original.queue)
        and (task is None or fnmatchcase(each.original.task, task))
        and (within is None or each.time <= time.time() + within)
    ]


def _told(task: ScheduledTask) -> dict[str, Any]:
    when = datetime.fromtimestamp(task.time, UTC).isoformat(timespec="seconds")
    return {"id": task.id, "task": task.original.task, "queue": task.original.queue, "time": when, "retries": task.original.retries}


@scheduled.command("list")
@_filters
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def list_(as_json: bool, **filters: Any) -> None:
    """List scheduled tasks, earliest first."""
    with _tasks() as (_, tasks):
        told = [_told(task) for task in _chosen(_of_redis(tasks), **filters)]
    if as_json:
        click.echo(json.dumps(told, indent=2))
        return
    print_table(("Id", "Task", "Queue", "Time", "Retries"), [[str(value) for value in row.values()] for row in told])
    click.echo(f"{len(told)} scheduled tasks")


@scheduled.command()
@click.argument("id")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def show(id: str, as_json: bool) -> None:
    """Show a scheduled task with its arguments."""
    with _tasks() as (app, tasks):
        found = [task for task in _of_redis(tasks).list() if task.id == id]
        if not found:
            raise click.ClickException(f"There is no scheduled task {printable(id)}.")
        args, kwargs = read_arguments(found[0].original, app)
    told = _told(found[0]) | {"args": args, "kwargs": kwargs}
    if as_json:
        click.echo(json.dumps(told, indent=2))
        return
    for name, value in told.items():
        click.echo(f"{name + ':':<9} {printable(shown(value))}")


def _wanted(tasks: ScheduledTasks, ids: tuple[str, ...], everything: bool, filters: dict[str, Any]) -> list[ScheduledTask]:
    check_choice(ids, everything, filters)
    return [task for task in _chosen(tasks, **filters) if everything or task.id in ids]


@scheduled.command()
@click.argument("ids", nargs=-1, metavar="[ID]...")
@click.option("--all", "everything", is_flag=True, help="Select all tasks that match the filters, if any.")
@_filters
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
def cancel(ids: tuple[str, ...], everything: bool, yes: bool, **filters: Any) -> None:
    """Delete scheduled tasks so that they never run."""
    with _tasks() as (app, tasks):
        if tasks is None and ids:
            check_choice(ids, everything, filters)
            # Workers keep this until its time has come, also when they are restarted (revokes.py).
            answers = app.control.revoke(list(ids), reply=True, timeout=REPLY_TIMEOUT)
            if not answers:
                raise click.ClickException("No worker replied. On RabbitMQ, cancelling a task requires a running worker.")
            replies = [(worker, reply) for answer in answers for worker, reply in answer.items()]
            if failed := [f"{worker}: {reply}" for worker, reply in replies if not isinstance(reply, dict) or "ok" not in reply]:
                raise click.ClickException(printable(f"The tasks may still run, because workers refused: {'; '.join(failed)}"))
            click.echo(f"{len(ids)} cancelled, confirmed by {len(answers)} workers")
            return
        wanted = _wanted(_of_redis(tasks), ids, everything, filters)
        if wanted and everything and not yes:
            confirm(f"Permanently cancel {len(wanted)} tasks?")
        report("cancelled", sum(_of_redis(tasks).cancel(task) for task in wanted), {task.id for task in wanted}, ids, "scheduled task")


@scheduled.command("run-now")
@click.argument("ids", nargs=-1, metavar="[ID]...")
@click.option("--all", "everything", is_flag=True, help="Select all tasks that match the filters, if any.")
@_filters
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
def run_now(ids: tuple[str, ...], everything: bool, yes: bool, **filters: Any) -> None:
    """Run scheduled tasks as soon as a worker is free."""
    with _tasks() as (_, tasks):
        wanted = _wanted(_of_redis(tasks), ids, everything, filters)
        if wanted and everything and not yes:
            confirm(f"Run {len(wanted)} tasks now?")
        report("due now", sum(_of_redis(tasks).run_now(task) for task in wanted), {task.id for task in wanted}, ids, "scheduled task")
