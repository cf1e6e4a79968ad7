"""Raises alerts for permanently failed tasks, dead pool processes, lost broker connections and shutdowns.

Everything is observed in the main process, where Celery learns of each failure regardless of the pool. The `task_failure` signal is
unsuitable: it fires in the pool process for most failures and in the main process for some, once or twice. Alerts are only queued here; a
thread in `webhook.py` posts them.
"""

from __future__ import annotations

import atexit
import functools
import logging
import os
import shlex
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from billiard.common import human_status
from billiard.einfo import ExceptionInfo
from billiard.pool import EX_OK, EX_RECYCLE
from celery import Celery, bootsteps, signals
from celery.app.task import Context
from celery.worker.request import Request

from celery_platform._compat import extensions
from celery_platform._core import outcomes, patches
from celery_platform._core.masking import masker, shows_arguments
from celery_platform._observability.logs.records import task_fields
from celery_platform._observability.webhook import MAX_SUMMARY_LENGTH, Webhook
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from billiard.pool import Pool
    from billiard.process import BaseProcess
    from celery.worker import WorkController
    from celery.worker.consumer import Consumer
    from kombu.asynchronous.hub import Hub

logger = logging.getLogger("celery_platform.alerts")

#: The variable in which a worker's unit names a file that exists while a deploy or a rollback replaces the worker.
SWITCH_MARKER = "WORKER_SWITCH_MARKER"


class AlertHooks:
    """Observes a worker or beat, and queues alerts."""

    def __init__(self, alerts: Webhook, settings: Settings) -> None:
        self.alerts = alerts
        #: An error's text can quote the task's arguments, as an HTTP error does with its URL.
        self._shows_errors = shows_arguments(settings)
        self._details_command = "dead-letters show" if settings.dead_letters else "logs --grep"
        self.stopping = ""
        self._worker: WorkController | None = None
        self._is_replaced = False
        self.killed: set[int] = set()
        #: The request that each lost process was running, by process ID. Celery fails the task before it reports the process.
        self.lost: dict[int, Request] = {}

    def failures(self) -> None:
        """Alert on every task that fails permanently.

        These are the failures for which Celery sends `task-failed`. Retries, and tasks that are requeued after their process was lost, do
        not count.
        """
        hooks = self

        class AlertingRequest(Request):
            _alerted = False

            def on_failure(self, exc_info: ExceptionInfo, *args: Any, **kwargs: Any) -> Any:
                if self.worker_pid and outcomes.verdict_of(self).reason == outcomes.WORKER_LOST:
                    hooks.lost[self.worker_pid] = self
                return super().on_failure(exc_info, *args, **kwargs)

            def send_event(self, type: str, **fields: object) -> Any:
                # At the hard time limit, Celery sends this event twice.
                if type == "task-failed" and not self._alerted:
                    self._alerted = True
                    hooks._call_safely(hooks._task_failed, self)
                return super().send_event(type, **fields)

        extensions.add("request", AlertingRequest)

    def _call_safely(self, function: Callable[..., None], *arguments: object) -> None:
        try:
            function(*arguments)
        except Exception:
            # Only log the error, because an exception would prevent Celery from acknowledging the task.
            logger.exception("Failed to create an alert")

    def _task_failed(self, request: Request) -> None:
        outcome, reason, exception = outcomes.verdict_of(request)
        if reason == outcomes.RESULT_NOT_STORED:
            self.alerts.add(f"{request.name} finished, but its result was not stored", task_id=request.id)
        if outcome is not outcomes.Outcome.FAILURE:
            return
        if reason == outcomes.TIME_LIMIT and request.worker_pid:
            self.killed.add(request.worker_pid)
        task = task_fields(request.name, Context(request.request_dict))
        detail = f"(queue {task['queue']}, host {socket.gethostname()}, attempt {task['attempt']})"
        detail += f". Details: celery-stack {self._details_command} {shlex.quote(str(request.id))}"
        if self._shows_errors:
            first_line = self.alerts.mask(str(exception).partition("\n")[0])[:MAX_SUMMARY_LENGTH]
            detail = f"{first_line} {detail}"
        self.alerts.add(f"{request.name} failed with {type(exception).__name__}", detail, request.id)

    def unknown_task(self, name: str, id: str, **_: object) -> None:
        """Alert on an unregistered task, which Celery discards."""
        self.alerts.add(f"Discarded a message for the unregistered task {name}", task_id=id)

    def bad_message(self, **_: object) -> None:
        """Alert on a message that is not a valid task, which Celery discards."""
        self.alerts.add("Discarded a message that is not a valid task")

    def ready(self, sender: Consumer, **_: object) -> None:
        """Start posting a worker's alerts."""
        self.alerts.source, self._worker = sender.hostname, sender.controller
        self._start_posting()

    def watch_pool(self, pool: Pool | None) -> None:
        """Alert when a process of a prefork pool dies. Other pools are ignored."""
        on_process_down = getattr(pool, "on_process_down", None)
        if on_process_down is None:
            return

        @functools.wraps(on_process_down)
        def alert_and_call(process: BaseProcess) -> None:
            self._call_safely(self._process_down, process)
            on_process_down(process)

        patches.PROCESS_DOWN.set(pool, alert_and_call)

    def beat_ready(self, **_: object) -> None:
        """Start posting beat's alerts."""
        self.alerts.source = f"beat@{socket.gethostname()}"
        self._start_posting()

    def _start_posting(self) -> None:
        if self.alerts.start():
            # Use atexit, because neither a cold shutdown nor beat sends the `worker_shutdown` signal.
            atexit.register(self._post_shutdown)

    def _post_shutdown(self) -> None:
        if self._worker and not self._is_replaced:
            # The remote command `shutdown` sends no signal, so no reason was recorded.
            reason = "on request (remote control)" if self._worker.exitcode == EX_OK else "unexpectedly"
            self.alerts.add(f"Stopped {self.stopping or reason}")
        self.alerts.close()

    def shutting_down(self, sig: str, how: str, **_: object) -> None:
        """Record why a worker is stopping. This runs in a signal handler."""
        self.stopping = f"on request ({how.lower()} shutdown on {sig})"
        if marker := os.environ.get(SWITCH_MARKER):
            # In a container, systemd's directory is not visible, so assume a deploy.
            self._is_replaced = os.path.exists(marker) or not os.path.exists(Path(marker).parent.parent)

    def _process_down(self, process: BaseProcess) -> None:
        code, pid = process.exitcode, process.pid
        lost = self.lost.pop(pid, None)
        intentional = getattr(process, "_controlled_termination", False) or getattr(process, "_job_terminated", False)
        if code in (EX_OK, EX_RECYCLE) or intentional or self.stopping:
            return
        if pid in self.killed:
            self.killed.discard(pid)
            return
        running = lost.name if lost else "no task"
        self.alerts.add("A pool process died", f"{human_status(code)} (it was running {running})", lost.id if lost else "")

    def connection_step(self) -> type[bootsteps.StartStopStep]:
        """Return a consumer bootstep that alerts when the broker connection is lost or restored, and that watches the pool."""
        alerts, watch_pool = self.alerts, self.watch_pool

        class Connection(bootsteps.StartStopStep):
            requires = ("celery.worker.consumer.connection:Connection",)
            lost = False

            def start(self, parent: Consumer) -> None:
                if self.lost:
                    alerts.add("Reconnected to the broker")
                self.lost = False

            def stop(self, parent: Consumer) -> None:
                # During a shutdown, the consumer has already left the RUN state.
                if parent.blueprint.state == bootsteps.RUN:
                    self.lost = True
                    alerts.add("Lost the connection to the broker", _handled_error())

            def register_with_event_loop(self, parent: Consumer, hub: Hub) -> None:
                # Watch the pool again on every connection, because the pool has just replaced `on_process_down`.
                watch_pool(getattr(parent.pool, "_pool", None))

        return Connection


def _handled_error() -> str:
    # Celery restarts the consumer while it is handling the connection's exception.
    error = sys.exception()
    return type(error).__name__ if error else ""


def _alerting_service(base: Any, alerts: Webhook) -> type:
    class Service(base):
        def start(self, *args: Any, **kwargs: Any) -> Any:
            try:
                return super().start(*args, **kwargs)
            except Exception:
                alerts.add("Stopped unexpectedly", _handled_error())
                raise

    return Service


def install(app: Celery, settings: Settings) -> None:
    """Set up alerts for a worker or beat, if a webhook is configured."""
    if (url := settings.alert_webhook or settings.alert_email) is None:
        return
    hooks = AlertHooks(Webhook(settings, url, masker(settings)), settings)
    patches.PROCESS_DOWN.require()
    hooks.failures()
    app.Beat.Service = _alerting_service(app.Beat.Service, hooks.alerts)
    app.steps["consumer"].add(hooks.connection_step())
    signals.task_unknown.connect(hooks.unknown_task, weak=False)
    signals.task_rejected.connect(hooks.bad_message, weak=False)
    signals.worker_ready.connect(hooks.ready, weak=False)
    signals.beat_init.connect(hooks.beat_ready, weak=False)
    signals.worker_shutting_down.connect(hooks.shutting_down, weak=False)
