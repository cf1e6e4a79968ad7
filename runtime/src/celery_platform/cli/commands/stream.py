"""The command `celery-platform stream`: a steady stream of tasks of ours, and what became of each, for drills."""

from __future__ import annotations

import json
import time
from dataclasses import asdict, dataclass
from datetime import UTC
from typing import Any

import click
from celery import Celery

from celery_platform._control.ping import PING
from celery_platform.cli.console import read_settings

#: Tasks whose result is looked for after each one that is sent.
POLL_BATCH = 5


@dataclass
class SentTask:
    """A task of the stream. Times are seconds since the epoch."""

    id: str
    #: When it was to be sent, and how long that took.
    due: float
    took: float
    #: Why the broker did not take it; '' if it did.
    error: str = ""
    #: When it first ended, as far as that was seen, and on which worker; None if it never did.
    done: float | None = None
    worker: str = ""
    #: Whether it ended once more.
    again: bool = False

    def refresh(self, app: Celery) -> bool:
        """See whether it has ended; tell whether the result backend answered."""
        result: Any = app.AsyncResult(self.id)
        try:
            if result.successful() and (when := result.date_done):
                done = (when if when.tzinfo else when.replace(tzinfo=UTC)).timestamp()
                self.again = self.again or self.done not in (None, done)
                self.done = done if self.done is None else min(self.done, done)
                self.worker = str(result.result)
        except Exception:
            return False
        return True


def send_stream(app: Celery, queue: str, rate: float, seconds: float, patience: float) -> list[SentTask]:
    """Send tasks to a queue, and return them once all have ended or patience is over.

    Args:
        app: the application.
        queue: name of the queue.
        rate: tasks a second.
        seconds: how long to send.
        patience: how many seconds to wait after that.
    """
    begun = time.time()
    sent: list[SentTask] = []
    waiting: list[SentTask] = []
    while (due := max(begun + len(sent) / rate, time.time())) < begun + seconds:
        time.sleep(max(0, due - time.time()))
        task = SentTask("", due, 0)
        try:
            task.id = app.send_task(PING, queue=queue, ignore_result=False).id
            waiting.append(task)
        except Exception as error:
            task.error = type(error).__name__
        task.took = time.time() - due
        sent.append(task)
        all(one.refresh(app) for one in waiting[:POLL_BATCH])
        waiting = [one for one in waiting if one.done is None]
    end = time.time() + patience
    while waiting and time.time() < end:
        # While the result backend is away, each look takes its time.
        all(one.refresh(app) for one in waiting)
        waiting = [one for one in waiting if one.done is None]
        time.sleep(0.2)
    all(one.refresh(app) for one in sent if one.id)
    return sent


@click.command("stream")
@click.option("--queue", help="Queue to send to. Defaults to the application's default queue.")
@click.option("--rate", type=click.FloatRange(min=0.1, max=1000), default=20, show_default=True, help="Tasks per second.")
@click.option("--seconds", type=click.FloatRange(min=1, max=3600), default=60, show_default=True, help="Seconds to keep sending.")
@click.option(
    "--patience", type=click.FloatRange(min=0, max=3600), default=60, show_default=True, help="Seconds to wait for the last tasks."
)
def stream(queue: str | None, rate: float, seconds: float, patience: float) -> None:
    """Send test tasks at a steady rate, and print the send and finish time of each task as JSON."""
    settings = read_settings()
    if queue not in (None, *(one.name for one in settings.queues)):
        raise click.BadParameter(f"{queue!r} is not one of {', '.join(one.name for one in settings.queues)}", param_hint="--queue")
    from celery_platform.worker import app

    if not app.conf.result_backend:
        raise click.ClickException("This command requires a result backend. Set CELERY_PLATFORM_RESULT_BACKEND.")
    click.echo(json.dumps([asdict(task) for task in send_stream(app, queue or settings.default_queue, rate, seconds, patience)]))
