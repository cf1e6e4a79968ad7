"""DOCSTRING."""

from __future__ import annotations

import logging
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from billiard.einfo import ExceptionInfo, ExceptionWithTraceback
from celery import signals
from celery.exceptions import (
    Ignore,
    InvalidTaskError,
    Reject,
    Retry,
    TaskRevokedError,
    Terminated,
    TimeLimitExceeded,
    WorkerLostError,
)
from celery.worker.request import Request
from celery.worker.state import successful_requests, task_ready

from celery_platform._brokers.broadcast import is_broadcast
from celery_platform._brokers.errors import RepublishFailed
from celery_platform._core.messages import BROKER_HISTORY, MALFORMED_ERRORS, validate_task
from celery_platform._dead_letters.model import FAILED, REJECTED, RUNS_HEADER, SINCE_HEADER, TIME_LIMIT, WORKER_LOST
from celery_platform._execution import attempts
from celery_platform._execution.attempts import AttemptState, finished_attempts
from celery_platform.exceptions import PlatformError

if TYPE_CHECKING:
    from celery_platform._execution.consumer import CountingConsumer

logger = logging.getLogger("celery_platform.deliveries")


class Failure(NamedTuple):
    """Why a task failed for good."""

    reason: str
    exception: BaseException
    traceback: str | None = None


def _failure_from(exception: BaseException, traceback: str | None) -> Failure | None:
    """Return what an exception of a task means, as celery.worker.request judges it; None if the task lives on."""
    if isinstance(exception, ExceptionWithTraceback):
        exception = exception.exc
    if isinstance(exception, RepublishFailed):
        # Also when it is requeued, so that its runs are counted.
        return Failure(REJECTED, exception, traceback)
    if isinstance(exception, (Ignore, Retry, Terminated)) or (isinstance(exception, Reject) and exception.requeue):
        return None
    if isinstance(exception, Reject):
        return Failure(REJECTED, exception, traceback)
    if isinstance(exception, (SystemExit, KeyboardInterrupt)):
        # Whoever read such a result would end, too.
        exception = WorkerLostError(f"The process exited with {exception!r}")
    if isinstance(exception, WorkerLostError):
        return Failure(WORKER_LOST, exception)
    return Failure(TIME_LIMIT if isinstance(exception, TimeLimitExceeded) else FAILED, exception, traceback)


def _counted(execute: Callable[..., Any]) -> Callable[..., Any]:
    def execute_using_pool(self: Any, pool: Any, **options: Any) -> Any:
        if not self.may_run():
            # The worker takes its slot back, and does no more.
            raise TaskRevokedError(self.id)
        try:
            return execute(self, pool, **options)
        except MALFORMED_ERRORS as error:
            _forget(self, pool)
            self.fail(error)
            raise TaskRevokedError(self.id) from error

    return execute_using_pool


def _forget(request: Any, pool: Any) -> None:
    """Let a pool forget a task that it could not send to a process; billiard keeps it for ever (billiard/pool.py, apply_async, 4.3)."""
    jobs = getattr(getattr(pool, "_pool", None), "_cache", {})
    for job in [job for job, result in jobs.items() if getattr(result._callback, "__self__", None) is request]:
        del jobs[job]


def _ended(on_success: Callable[..., Any]) -> Callable[..., Any]:
    def on_success_or_exit(self: Any, result: Any, **options: Any) -> Any:
        if isinstance(result, ExceptionInfo):
            # What the pools without processes tell of a task that ended by an exception that is no Exception.
            return self.on_failure(result, return_ok=True)
        if not result[0]:
            # Before it counts as one that runs no more.
            self.record_finish()
        return on_success(self, result, **options)

    return on_success_or_exit


class TooEarly(InvalidTaskError, PlatformError):
    """A task has come so many seconds before its time."""

    def __init__(self, delay: float) -> None:
        super().__init__(f"delivered {delay:.1f} s before its ETA")
        self.delay = delay


class CountedRequest(Request):
    """A request that keeps its message as a dead letter before it is acknowledged, and that is run a few times at most."""

    consumer: CountingConsumer
    failure: Failure | None = None
    settling = False

    def __init_subclass__(cls, **options: Any) -> None:
        # Celery derives a class for each task (create_request_cls), whose methods do not call this one's.
        super().__init_subclass__(**options)
        if "execute_using_pool" in vars(cls):
            cls.execute_using_pool = _counted(cls.execute_using_pool)
            cls.on_success = _ended(cls.on_success)

    def __init__(self, message: Any, **options: Any) -> None:
        super().__init__(message, **options)
        # For who gives it back (redis_transport.py).
        message.started = False
        validate_task(self._request_dict, self._payload)
        self.received = time.time()
        #: Such a message cannot be sent again to this worker alone, so it waits here and is not counted.
        self.is_broadcast = is_broadcast(message)
        if self.eta and not self.is_broadcast and (delay := self.eta.timestamp() - self.received) > self.consumer.store.least_delay:
            raise TooEarly(delay)
        if RUNS_HEADER in self._request_dict:
            # Sent again by a worker, if only since the task asked for it. It may look at this, as
            # worker_deduplicate_successful_tasks does.
            self._delivery_info["redelivered"] = True
        # The first one is not noted in itself: by then, it has been away for as long as its broker let it be.
        self.since = float(self._request_dict.pop(SINCE_HEADER, self.received - 2 * self.consumer.visibility_timeout))
        # Not for the task: a retry begins to count anew.
        self.earlier_runs = int(self._request_dict.pop(RUNS_HEADER, 0))
        self.runs = self.earlier_runs
        # A countdown leaves these in `request.headers`, with dates that the task could not pass on as JSON.
        for name in BROKER_HISTORY:
            self._request_dict.pop(name, None)
        #: What tells its message from others of the same task: an ETA if it was put off, a nesting if it has replaced itself.
        self.attempt: dict[str, Any] = {"id": self.id, "retries": int(self._request_dict.get("retries") or 0)}
        self.attempt |= {name: str(value) for name in ("eta", "replaced_task_nesting") if (value := self._request_dict.get(name))}
        self.consumer.request = self

    def may_run(self) -> bool:
        """Tell whether to run this delivery; if not, see to its message."""
        if not self.is_held():
            # This worker stood still for longer than its lease, and another one has it now.
            task_ready(self)
            super().acknowledge()
            return False
        if self.is_broadcast or not self.message.delivery_info.get("redelivered"):
            self.runs += 1
            return True
        task_ready(self)
        self.runs += 1
        if self.runs >= self.consumer.max_runs:
            self._give_up_if_lost()
        else:
            self._send_again()
        return False

    def on_accepted(self, pid: int, time_accepted: float) -> None:
        """Note that the task has started."""
        self.message.started = True
        super().on_accepted(pid, time_accepted)

    def is_held(self) -> bool:
        """Tell whether the message is still this worker's; with RabbitMQ it is for as long as the connection lives."""
        holds = getattr(getattr(self.message.channel, "qos", None), "holds", None)
        return holds is None or holds(self.message.delivery_tag)

    def _give_up_if_lost(self, held: bool = False) -> None:
        if held and not self.is_held():
            # Delivered once more, to somebody who decides now.
            self.consumer.qos.decrement_eventually()
            super().acknowledge()
            return
        fate, failure = self.consumer.attempt_state(self.attempt, self.since)
        if fate is AttemptState.RUNS:
            if not held:
                logger.warning(
                    "Task %s[%s] was delivered %d times and may still be running. Waiting for it to finish", self._type, self.id, self.runs
                )
                # As for a task with an ETA: it must not keep this worker from others.
                self.consumer.qos.increment_eventually()
            self.consumer.timer.call_after(attempts.RETRY_INTERVAL, self._give_up_if_lost, (True,))
            return
        if held:
            self.consumer.qos.decrement_eventually()
        if fate is AttemptState.ENDED:
            logger.info("Task %s[%s] was delivered %d times and has already finished", self._type, self.id, self.runs)
            super().acknowledge()
        elif failure:
            # Its worker told it, also to errbacks, and was lost before the message was acknowledged.
            self.failure = failure
            self._bury(super().acknowledge)
        else:
            self._give_up(WorkerLostError(f"The worker was lost in all {self.runs} attempts to run the task."))

    def record_finish(self) -> None:
        """Remember that this has ended, for who has it delivered again."""
        finished_attempts[frozenset(self.attempt.items())] = time.monotonic()

    def fail(self, error: Exception) -> None:
        """End a task after an error on its way through the worker, which is neither the task's nor its message's."""
        logger.exception("Internal worker error while handling task %s[%s]: %s", self._type, self.id, type(error).__name__)
        task_ready(self)
        if self.id in successful_requests:
            self.acknowledge()
        else:
            self.failure = self.failure or Failure(FAILED, error, "".join(traceback.format_exception(error)))
            self._give_up(error)

    def on_failure(self, exc_info: Any, send_failed_event: bool = True, return_ok: bool = False) -> Any:
        """Note why the task failed, for when its message is acknowledged or rejected."""
        self.failure = _failure_from(exc_info.exception, str(exc_info.traceback))
        result = super().on_failure(exc_info, send_failed_event, return_ok)
        if self.failure and self.acknowledged and not self.settling:
            # It was acknowledged before it ran (acks_late=False).
            self._bury(lambda: None)
        return result

    def on_timeout(self, soft: bool, timeout: float) -> Any:
        """Note that the task took too long."""
        if not soft:
            self.failure = self.failure or Failure(TIME_LIMIT, TimeLimitExceeded(timeout))
        return super().on_timeout(soft, timeout)

    def _success_was_stored(self) -> Any:
        success = super()._success_was_stored()
        if success:
            self.failure = None
        return success

    def _retry_worker_lost(self, exc: BaseException, exc_info: Any) -> bool:
        death, self.failure = self.failure, None
        retried = bool(super()._retry_worker_lost(exc, exc_info))
        if not retried:
            self.failure = death
        return retried

    def _announce_revoked(self, *arguments: Any) -> None:
        self.failure = None
        super()._announce_revoked(*arguments)

    def acknowledge(self) -> None:
        """Acknowledge the message, once it is kept if the task failed."""
        if self.failure and not self.acknowledged:
            self._bury(super().acknowledge)
        else:
            self._end(super().acknowledge)

    def reject(self, requeue: bool = False) -> None:
        """Send the message again, or drop it once it is kept."""
        if self.acknowledged or self.settling:
            return
        if not requeue:
            self.failure = self.failure or Failure(REJECTED, Reject(requeue=False))
            self._bury(partial(super().reject, requeue=False))
        elif self.is_broadcast and self.failure is None:
            super().reject(requeue=True)
        elif self.failure is None:
            # The task asked for it, which is no failure of its process.
            self.runs = self.earlier_runs
            self._send_again()
        elif self.is_broadcast or self.runs >= self.consumer.max_runs:
            self._give_up(self.failure.exception)
        else:
            self._send_again()

    def _send_again(self) -> None:
        self.settling = True
        again = self.consumer.original(self.message).counted(self.runs)
        self.consumer.send(again, 0, super().acknowledge, self._not_sent_again)

    def _not_sent_again(self, error: Exception) -> None:
        self.settling = False
        self.failure = self.failure or Failure(REJECTED, error)
        self._give_up(self.failure.exception)

    def _give_up(self, exception: BaseException) -> None:
        """Do what Celery does after a failure that the task's own process could not report."""
        self.failure = self.failure or Failure(WORKER_LOST, exception)
        self._bury(super().acknowledge)
        told = {"exception": exception, "args": self.args, "kwargs": self.kwargs, "traceback": None, "einfo": None}
        for tell in (
            partial(self.task.backend.mark_as_failure, self.id, exception, request=self._context, store_result=self.store_errors),
            partial(signals.task_failure.send, sender=self.task, task_id=self.id, **told),
            partial(self.send_event, "task-failed", exception=repr(exception), traceback=""),
        ):
            try:
                tell()
            except Exception:
                # The dead letter tells it, too; an exception from here would end the worker.
                logger.exception("Cannot report the failure of task %s", self.id)

    def _end(self, settle: Callable[[], Any]) -> None:
        """Settle the message for good."""
        settle()
        self.record_finish()

    def _bury(self, settle: Callable[[], Any]) -> None:
        if self.settling or self.failure is None:
            return
        self.settling = True
        letter = self.consumer.letter(self.message, self.failure, task=self._type, id=self.id, runs=self.runs, received=self.received)
        self.consumer.acknowledge_on_reject(self.message)
        self.consumer.store_then_settle(letter, partial(self._end, settle))
