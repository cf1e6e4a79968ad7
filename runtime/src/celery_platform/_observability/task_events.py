"""Lets the events of a task tell its name and queue, and of a failure once; sends them in batches."""

from __future__ import annotations

from typing import Any

from celery import Celery, bootsteps
from celery.worker.consumer.events import Events
from celery.worker.request import Request

from celery_platform._compat import extensions
from celery_platform._compat.delayed_delivery import DELAY_PREFIX
from celery_platform._core.messages import MAX_ERROR_LENGTH, MAX_TRACEBACK_LENGTH, shortened
from celery_platform.settings import Settings

#: Seconds for which an event waits for others.
BATCH_DELAY = 0.1


def install(app: Celery, settings: Settings) -> None:
    """Change the events of this process."""
    add_name_and_queue()
    app.steps["consumer"].add(EventBatches)


def add_name_and_queue() -> None:
    """Let each event of a task tell its name and queue, and its failure be told once.

    Celery tells the name with the first two of a task's events only, and the queue with the first one, which its sender
    sends, or does not: who sees the others alone (`exporter`) could not say what they are about.
    """
    extensions.add("request", _DescribedRequest)


class _DescribedRequest(Request):
    _failure_sent = False

    def send_event(self, type: str, **fields: Any) -> Any:
        if type == "task-failed":
            # At the hard time limit, Celery sends this event twice.
            if self._failure_sent:
                return None
            self._failure_sent = True
        for name, limit in (("exception", MAX_ERROR_LENGTH), ("traceback", MAX_TRACEBACK_LENGTH)):
            if isinstance(fields.get(name), str):
                fields[name] = shortened(fields[name], limit)
        queue = DELAY_PREFIX.sub("", self.delivery_info.get("routing_key") or "")
        return super().send_event(type, **{"name": self.name, "queue": queue} | fields)


class EventBatches(bootsteps.StartStopStep):
    """Sends the events of tasks in batches, and the last ones when the worker stops.

    Celery (celery/worker/consumer/consumer.py, on_send_event_buffered) sends them each time its loop comes round, and waits
    until RabbitMQ has confirmed the message: that took 63 % of the main process's time in a busy worker. Those that are not
    sent when it stops are lost.
    """

    requires = (Events,)

    def __init__(self, consumer: Any, **_: object) -> None:
        super().__init__(consumer)
        self.scheduled = False

    def start(self, consumer: Any) -> None:
        """Take over the dispatcher's callback for a buffered event. Timers of an earlier connection may be gone."""
        self.scheduled = False
        if consumer.hub and consumer.event_dispatcher:
            # Other threads may call it, and must not touch the timer.
            consumer.event_dispatcher.on_send_buffered = lambda: consumer.hub.call_soon(self._schedule, consumer)

    def shutdown(self, consumer: Any) -> None:
        """Send what waits, before the connection closes."""
        self._send(consumer)

    def _schedule(self, consumer: Any) -> None:
        if not self.scheduled:
            self.scheduled = True
            consumer.hub.call_later(BATCH_DELAY, self._send, consumer)

    def _send(self, consumer: Any) -> None:
        self.scheduled = False
        if consumer.event_dispatcher:
            consumer.event_dispatcher.flush()
