"""Lets the events of a task tell its name and queue, and of a failure once; sends them in batches."""

from __future__ import annotations

import functools
from typing import Any

from celery import Celery, bootsteps
from celery.worker.consumer.events import Events
from celery.worker.request import Request

from celery_platform.messages import LONGEST_ERROR, LONGEST_TRACEBACK, shortened
from celery_platform.queues import DELAY
from celery_platform.settings import Settings

#: Seconds for which an event waits for others.
GATHERING = 0.1


def install(app: Celery, settings: Settings) -> None:
    """Change the events of this process."""
    tell_name_and_queue()
    app.steps["consumer"].add(Batches)


def tell_name_and_queue() -> None:
    """Let each event of a task tell its name and queue, and its failure be told once.

    Celery tells the name with the first two of a task's events only, and the queue with the first one, which its sender
    sends, or does not: who sees the others alone (`exporter`) could not say what they are about.
    """
    send_event = Request.send_event

    @functools.wraps(send_event)
    def told(request: Any, type: str, **fields: Any) -> Any:
        if type == "task-failed":
            # At its hard time limit, Celery sends this twice.
            if getattr(request, "_celery_platform_failed", False):
                return None
            request._celery_platform_failed = True
        for name, limit in (("exception", LONGEST_ERROR), ("traceback", LONGEST_TRACEBACK)):
            if isinstance(fields.get(name), str):
                fields[name] = shortened(fields[name], limit)
        queue = DELAY.sub("", request.delivery_info.get("routing_key") or "")
        return send_event(request, type, **{"name": request.name, "queue": queue} | fields)

    Request.send_event = told


class Batches(bootsteps.StartStopStep):  # type: ignore[misc]
    """Sends the events of tasks in batches, and the last ones when the worker stops.

    Celery (celery/worker/consumer/consumer.py, on_send_event_buffered) sends them each time its loop comes round, and waits
    until RabbitMQ has confirmed the message: that took 63 % of the main process's time in a busy worker. Those that are not
    sent when it stops are lost.
    """

    requires = (Events,)

    def __init__(self, consumer: Any, **_: Any) -> None:
        """Replace what is called after each event that waits."""
        super().__init__(consumer)
        self.scheduled = False
        if consumer.hub:
            # Other threads may call it, and must leave the timer alone.
            consumer.on_send_event_buffered = lambda: consumer.hub.call_soon(self._schedule, consumer)

    def start(self, consumer: Any) -> None:
        """Forget what was scheduled for a connection that was lost, with which its timers may be gone."""
        self.scheduled = False

    def shutdown(self, consumer: Any) -> None:
        """Send what waits, before the connection closes."""
        self._send(consumer)

    def _schedule(self, consumer: Any) -> None:
        if not self.scheduled:
            self.scheduled = True
            consumer.hub.call_later(GATHERING, self._send, consumer)

    def _send(self, consumer: Any) -> None:
        self.scheduled = False
        if consumer.event_dispatcher:
            consumer.event_dispatcher.flush()
