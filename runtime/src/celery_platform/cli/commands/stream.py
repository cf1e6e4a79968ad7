"""`celery-platform stream`: sends test tasks at a steady rate and records the outcome of each, for drills."""

from __future__ import annotations

import json
import time
from copy import deepcopy
from dataclasses import asdict, dataclass
from datetime import UTC
from itertools import cycle
from typing import Any

import click
from celery import Celery

from celery_platform._control.ping import RETRY_HEADER
from celery_platform._core.constants import PING
from celery_platform._operations.pausing import known_pauses
from celery_platform.cli.console import read_settings

#: The number of results that are polled after each task is sent.
POLL_BATCH = 5
#: Seconds of a countdown and before a retry. On RabbitMQ, this delay crosses three queues.
DELAY = 7
#: The options of each kind of task.
KINDS: dict[str, dict[str, Any]] = {"plain": {}, "countdown": {"countdown": DELAY}, "retry": {"headers": {RETRY_HEADER: DELAY}}}


@dataclass
class SentTask:
    """A task of the stream. Times are Unix times."""

    id: str
    #: When the task was due to be sent, and the seconds from then until the publish returned.
    due: float
    took: float
    #: The name of the exception if the publish failed, otherwise empty.
    error: str = ""
    #: The earliest observed finish time, or None if the task never finished, and the worker that ran it.
    done: float | None = None
    worker: str = ""
    #: Whether the task finished more than once.
    again: bool = False
    #: One of KINDS, and the seconds for which that kind is meant to wait.
    kind: str = "plain"
    delay: float = 0

    def refresh(self, app: Celery) -> bool:
        """Update the task from its result, and return whether the result backend responded."""
        result = app.AsyncResult(self.id)
        try:
            if result.successful() and (when := result.date_done):
                done = (when if when.tzinfo else when.replace(tzinfo=UTC)).timestamp()
                self.again = self.again or self.done not in (None, done)
                self.done = done if self.done is None else min(self.done, done)
                self.worker = str(result.result)
        except Exception:
            return False
        return True


def send_stream(app: Celery, queue: str, rate: float, seconds: float, patience: float, mixed: bool = False) -> list[SentTask]:
    """Send tasks to a queue, and return them once all have finished or the wait has timed out.

    Args:
        app: The application.
        queue: The name of the queue.
        rate: Tasks per second.
        seconds: Seconds to keep sending.
        patience: Seconds to wait for the remaining tasks afterwards.
        mixed: Whether a quarter of the tasks have a countdown, and another quarter retry once.
    """
    started = time.time()
    kinds = cycle(["plain", "countdown", "plain", "retry"] if mixed else ["plain"])
    sent: list[SentTask] = []
    waiting: list[SentTask] = []
    while (due := max(started + len(sent) / rate, time.time())) < started + seconds:
        time.sleep(max(0, due - time.time()))
        kind = next(kinds)
        task = SentTask("", due, 0, kind=kind, delay=DELAY if KINDS[kind] else 0)
        try:
            task.id = app.send_task(PING, queue=queue, ignore_result=False, **deepcopy(KINDS[kind])).id
            waiting.append(task)
        except Exception as error:
            task.error = type(error).__name__
        task.took = time.time() - due
        sent.append(task)
        waiting.sort(key=lambda entry: entry.due + entry.delay)
        all(entry.refresh(app) for entry in waiting[:POLL_BATCH])
        waiting = [entry for entry in waiting if entry.done is None]
    deadline = time.time() + patience
    while waiting and time.time() < deadline:
        # all() stops at the first failure, because each poll is slow while the result backend is unavailable.
        all(entry.refresh(app) for entry in waiting)
        waiting = [entry for entry in waiting if entry.done is None]
        time.sleep(0.2)
    all(entry.refresh(app) for entry in sent if entry.id)
    return sent


@click.command("stream")
@click.option("--queue", help="Queue to send to. Defaults to the application's default queue.")
@click.option("--rate", type=click.FloatRange(min=0.1, max=1000), default=20, show_default=True, help="Tasks per second.")
@click.option("--seconds", type=click.FloatRange(min=1, max=3600), default=60, show_default=True, help="Seconds to keep sending.")
@click.option(
    "--patience", type=click.FloatRange(min=0, max=3600), default=60, show_default=True, help="Seconds to wait for the last tasks."
)
@click.option("--mixed", is_flag=True, envvar="STREAM_MIXED", help="Also send tasks with a countdown, and tasks that retry once.")
def stream(queue: str | None, rate: float, seconds: float, patience: float, mixed: bool = False) -> None:
    """Send test tasks at a steady rate, and print the send and finish time of each task as JSON."""
    settings = read_settings()
    if queue not in (None, *(declared.name for declared in settings.queues)):
        raise click.BadParameter(
            f"{queue!r} is not one of {', '.join(declared.name for declared in settings.queues)}", param_hint="--queue"
        )
    from celery_platform.worker import app

    if not app.conf.result_backend:
        raise click.ClickException("This command requires a result backend. Set CELERY_PLATFORM_RESULT_BACKEND.")
    queue = queue or settings.default_queue
    if pause := known_pauses(app, settings).get(queue):
        raise click.ClickException(f"Queue {queue} is {pause}. Resume it, or choose another queue.")
    click.echo(json.dumps([asdict(task) for task in send_stream(app, queue, rate, seconds, patience, mixed)]))
