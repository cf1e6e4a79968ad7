"""Posts what an operator should know to a webhook: tasks that failed for good, lost processes and connections, the end.

All of it is seen in the main process, where Celery hears of each failure whatever pool ran the task; the signal
task_failure fires in the pool's child for most failures and in the main process for some, once or twice. What is seen
is only put in a queue, from which a thread posts.
"""

from __future__ import annotations

import atexit
import functools
import logging
import socket
import sys
from collections.abc import Callable
from typing import Any

from billiard.common import human_status
from billiard.einfo import ExceptionInfo, ExceptionWithTraceback
from billiard.pool import EX_OK, EX_RECYCLE
from celery import Celery, bootsteps, signals
from celery.app.task import Context
from celery.exceptions import TimeLimitExceeded, WorkerLostError
from celery.worker.request import Request

from celery_platform._compat import extensions
from celery_platform._core import patches
from celery_platform._core.masking import masker
from celery_platform._observability.logs.records import task_fields
from celery_platform._observability.webhook import MAX_SUMMARY_LENGTH, Webhook
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.alerts")


class AlertHooks:
    """Sees what happens in a worker or beat, and tells."""

    def __init__(self, alerts: Webhook) -> None:
        self.alerts = alerts
        self.stopping = ""
        self.killed: set[int] = set()
        #: The task that a lost process ran, by its process id: Celery gives up the task first, and then the process.
        self.lost: dict[int, Request] = {}

    def failures(self) -> None:
        """See all tasks that fail for good.

        That is where Celery would send the event task-failed: not for retries, nor for a lost process whose task is
        put back in its queue.
        """
        hooks = self

        class AlertingRequest(Request):
            _failure: BaseException | None = None

            def on_failure(self, exc_info: ExceptionInfo, *args: Any, **kwargs: Any) -> Any:
                self._failure = exc_info.exception
                if self.worker_pid and isinstance(_unwrapped(exc_info.exception), WorkerLostError):
                    hooks.lost[self.worker_pid] = self
                return super().on_failure(exc_info, *args, **kwargs)

            def send_event(self, type: str, **fields: Any) -> Any:
                # At the hard time limit, Celery sends this event twice.
                failure, self._failure = self._failure, None
                if type == "task-failed" and failure is not None:
                    hooks._safely(hooks._failed, self, failure)
                return super().send_event(type, **fields)

        extensions.add("request", AlertingRequest)

    def _safely(self, told: Callable[..., None], *arguments: Any) -> None:
        try:
            told(*arguments)
        except Exception:
            # Raised, it would keep Celery from acknowledging the task.
            logger.exception("Failed to create an alert")

    def _failed(self, request: Request, failure: BaseException) -> None:
        exception = _unwrapped(failure)
        if isinstance(exception, TimeLimitExceeded) and request.worker_pid:
            self.killed.add(request.worker_pid)
        task = task_fields(request.name, Context(request.request_dict))
        first_line = self.alerts.mask(str(exception).partition("\n")[0])[:MAX_SUMMARY_LENGTH]
        where = f"(queue {task['queue']}, host {socket.gethostname()}, attempt {task['attempt']})"
        self.alerts.add(f"{request.name} failed with {type(exception).__name__}", f"{first_line} {where}", request.id)

    def unknown_task(self, name: str, id: str, **_: object) -> None:
        """Tell of a task that this worker does not know, and that Celery throws away."""
        self.alerts.add(f"Discarded a message for the unregistered task {name}", task_id=id)

    def bad_message(self, **_: object) -> None:
        """Tell of a message that is no task, and that Celery throws away."""
        self.alerts.add("Discarded a message that is not a valid task")

    def ready(self, sender: Any, **_: object) -> None:
        """Start to post for a worker."""
        self.alerts.source = sender.hostname
        self._begin()

    def watch_pool(self, pool: Any) -> None:
        """Watch the processes of a pool, if it is prefork's."""
        down = getattr(pool, "on_process_down", None)
        if down is None:
            return

        @functools.wraps(down)
        def watched(process: Any) -> None:
            self._safely(self._process_down, process)
            down(process)

        patches.PROCESS_DOWN.set(pool, watched)

    def beat_ready(self, **_: object) -> None:
        """Start to post for beat."""
        self.alerts.source = f"beat@{socket.gethostname()}"
        self._begin()

    def _begin(self) -> None:
        if self.alerts.start():
            # Not the signal worker_shutdown: a cold shutdown does not send it, nor does beat.
            atexit.register(self._end)

    def _end(self) -> None:
        self.alerts.add(f"Stopped {self.stopping or 'unexpectedly'}")
        self.alerts.close()

    def shutting_down(self, sig: str, how: str, **_: object) -> None:
        """Note why a worker stops; this runs in a signal handler."""
        self.stopping = f"on request ({how.lower()} shutdown on {sig})"

    def _process_down(self, process: Any) -> None:
        code, pid = process.exitcode, process.pid
        lost = self.lost.pop(pid, None)
        meant = getattr(process, "_controlled_termination", False) or getattr(process, "_job_terminated", False)
        if code in (EX_OK, EX_RECYCLE) or meant or self.stopping:
            return
        if pid in self.killed:
            self.killed.discard(pid)
            return
        running = lost.name if lost else "no task"
        self.alerts.add("A pool process died", f"{human_status(code)} (it was running {running})", lost.id if lost else "")

    def connection_step(self) -> type[bootsteps.StartStopStep]:
        """Return a step of the worker's consumer that sees it lose its broker, and find it again, and lets its pool be watched."""
        alerts, watch_pool = self.alerts, self.watch_pool

        class Connection(bootsteps.StartStopStep):
            requires = ("celery.worker.consumer.connection:Connection",)
            lost = False

            def start(self, parent: Any) -> None:
                if self.lost:
                    alerts.add("Reconnected to the broker")
                self.lost = False

            def stop(self, parent: Any) -> None:
                # A consumer that is closed for good is no longer running by now.
                if parent.blueprint.state == bootsteps.RUN:
                    self.lost = True
                    alerts.add("Lost the connection to the broker", _handled_error())

            def register_with_event_loop(self, parent: Any, hub: Any) -> None:
                # With each connection, since the pool has just set `on_process_down` anew.
                watch_pool(getattr(parent.pool, "_pool", None))

        return Connection


def _unwrapped(failure: BaseException) -> BaseException:
    return failure.exc if isinstance(failure, ExceptionWithTraceback) else failure


def _handled_error() -> str:
    # Celery restarts a consumer while it handles the exception that the connection ended with.
    error = sys.exception()
    return type(error).__name__ if error else ""


def install(app: Celery, settings: Settings) -> None:
    """Watch the worker or beat, if there is a webhook."""
    if settings.alert_webhook is None:
        return
    watch = AlertHooks(Webhook(settings, settings.alert_webhook, masker(settings)))
    patches.PROCESS_DOWN.require()
    watch.failures()
    app.steps["consumer"].add(watch.connection_step())
    signals.task_unknown.connect(watch.unknown_task, weak=False)
    signals.task_rejected.connect(watch.bad_message, weak=False)
    signals.worker_ready.connect(watch.ready, weak=False)
    signals.beat_init.connect(watch.beat_ready, weak=False)
    signals.worker_shutting_down.connect(watch.shutting_down, weak=False)
