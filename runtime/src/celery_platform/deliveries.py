"""Counts the deliveries of each task, and keeps those that fail for good as dead letters (dead_letters.py).

A dead letter is written before its message is acknowledged: a worker that dies in between has the message delivered again, and
the same message is kept once. While the store cannot be written, the message stays unacknowledged and its worker tries again.
If the broker keeps refusing a dead letter, the message is parked: it waits in the broker as a task with a countdown does, so that it
holds no slot, and the worker that receives it tries again without running it. That ends when the dead letter would have expired.

A task that takes its process down is run a bounded number of times. The runs are counted in a header of the message. A child that
dies is seen by its worker, which sends the message again with one run more. A worker that dies leaves a message that the broker
marks as redelivered; before such a message is run, it is replaced by a copy with one run more.

A redelivery is no proof of a lost worker: one whose connection is lost, or whose task takes longer than the visibility
timeout of Redis, still runs it. So before a task is given up for its redeliveries, all workers are asked, and the result
backend: one that has ended is acknowledged, and one that still runs is waited for.
"""

from __future__ import annotations

import logging
import math
import time
import traceback
from collections.abc import Callable
from datetime import UTC, datetime
from enum import StrEnum
from functools import partial
from typing import Any, NamedTuple

from billiard.einfo import ExceptionInfo, ExceptionWithTraceback
from celery import Celery, signals
from celery.exceptions import (
    Ignore,
    InvalidTaskError,
    NotRegistered,
    Reject,
    Retry,
    TaskRevokedError,
    Terminated,
    TimeLimitExceeded,
    WorkerLostError,
)
from celery.states import FAILURE, REVOKED, SUCCESS
from celery.worker.consumer import Consumer
from celery.worker.control import inspect_command
from celery.worker.request import Request
from celery.worker.state import active_requests, successful_requests, task_ready
from kombu.exceptions import ContentDisallowed
from kombu.utils.functional import LRUCache
from kombu.utils.imports import symbol_by_name

from celery_platform.broadcast import is_broadcast
from celery_platform.dead_letters import (
    FAILED,
    INVALID,
    PARKED_HEADER,
    REJECTED,
    RUNS_HEADER,
    SINCE_HEADER,
    TIME_LIMIT,
    UNDECODABLE,
    UNKNOWN_TASK,
    UNREADABLE,
    WORKER_LOST,
    DeadLetter,
    Original,
    RabbitStore,
    Store,
    storable,
    store_of,
)
from celery_platform.messages import BROKER_HISTORY, check_task
from celery_platform.messages import OF_FORM as OF_FORM
from celery_platform.refusals import NotSentAgain, is_permanent, is_too_large
from celery_platform.settings import Settings
from celery_platform.versions import MAX_NUMBER_OF_BITS_TO_USE

logger = logging.getLogger(__name__)

#: Seconds until a dead letter is tried again that could not be written.
RETRY_INTERVAL = 5
#: Failed tries after which its message is parked although the error may be temporary, as that of a full queue.
TRIES_BEFORE_PARKING = 6
#: Seconds until the next try of a dead letter that the broker refuses.
REFUSED_INTERVAL = 60
#: Seconds that workers have to answer what became of a task. One that is busy with a task in its only process does not.
ANSWER_TIMEOUT = 1
#: Tasks that a worker remembers to have ended, the latest ones: some MB.
MOST_ENDED = 10_000
#: Characters of a name or an id that the log shows of a dead letter, which anybody can send.
LONGEST_NAME = 200


class Death(NamedTuple):
    """Why a task failed for good."""

    reason: str
    exception: BaseException
    traceback: str | None = None


def _one_line(text: str) -> str:
    """Return what a message says of itself as part of a line of the log: short, and without control characters."""
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text[:LONGEST_NAME])


def _seconds(when: datetime | str) -> float:
    """Return a time of a result in seconds since the epoch."""
    moment = datetime.fromisoformat(when) if isinstance(when, str) else when
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()


def _death_by(exception: BaseException, traceback: str | None) -> Death | None:
    """Return what an exception of a task means, as celery.worker.request judges it; None if the task lives on."""
    if isinstance(exception, ExceptionWithTraceback):
        exception = exception.exc
    if isinstance(exception, NotSentAgain):
        # Also when it is requeued, so that its runs are counted.
        return Death(REJECTED, exception, traceback)
    if isinstance(exception, (Ignore, Retry, Terminated)) or (isinstance(exception, Reject) and exception.requeue):
        return None
    if isinstance(exception, Reject):
        return Death(REJECTED, exception, traceback)
    if isinstance(exception, (SystemExit, KeyboardInterrupt)):
        # Whoever read such a result would end, too.
        exception = WorkerLostError(f"The process exited with {exception!r}")
    if isinstance(exception, WorkerLostError):
        return Death(WORKER_LOST, exception)
    return Death(TIME_LIMIT if isinstance(exception, TimeLimitExceeded) else FAILED, exception, traceback)


class Fate(StrEnum):
    """What became of a task that was delivered again."""

    RUNS = "runs"
    ENDED = "ended"
    LOST = "lost"


#: When tasks ended in this worker (time.monotonic), their messages settled for good, by CountedRequest.attempt.
ended = LRUCache(MOST_ENDED)


def fate_here(age: float, **attempt: Any) -> Fate:
    """Return what this worker knows of an attempt at a task: whether it runs, or has ended in so many seconds past."""
    if ended.get(frozenset(attempt.items()), -math.inf) >= time.monotonic() - age:
        return Fate.ENDED
    return Fate.RUNS if any(request.id == attempt["id"] for request in tuple(active_requests)) else Fate.LOST


@inspect_command(args=[("id", str), ("retries", int), ("age", float)], visible=False)  # type: ignore[untyped-decorator]
def fate_of_task(state: Any, age: float, **attempt: Any) -> str:
    """Answer another worker what became of a task."""
    return fate_here(float(age), **attempt)


def _counted(execute: Callable[..., Any]) -> Callable[..., Any]:
    def execute_using_pool(self: Any, pool: Any, **options: Any) -> Any:
        if not self.may_run():
            # The worker takes its slot back, and does no more.
            raise TaskRevokedError(self.id)
        try:
            return execute(self, pool, **options)
        except OF_FORM as error:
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
            self.note_end()
        return on_success(self, result, **options)

    return on_success_or_exit


class TooEarly(InvalidTaskError):  # type: ignore[misc]
    """A task has come so many seconds before its time."""

    def __init__(self, delay: float) -> None:
        super().__init__(f"delivered {delay:.1f} s before its ETA")
        self.delay = delay


class CountedRequest(Request):  # type: ignore[misc]
    """A request that keeps its message as a dead letter before it is acknowledged, and that is run a few times at most."""

    consumer: CountingConsumer
    death: Death | None = None
    buried = False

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
        check_task(self._request_dict, self._payload)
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
        fate, failure = self.consumer.fate(self.attempt, self.since)
        if fate is Fate.RUNS:
            if not held:
                logger.warning(
                    "Task %s[%s] was delivered %d times and may still be running. Waiting for it to finish", self._type, self.id, self.runs
                )
                # As for a task with an ETA: it must not keep this worker from others.
                self.consumer.qos.increment_eventually()
            self.consumer.timer.call_after(RETRY_INTERVAL, self._give_up_if_lost, (True,))
            return
        if held:
            self.consumer.qos.decrement_eventually()
        if fate is Fate.ENDED:
            logger.info("Task %s[%s] was delivered %d times and has already finished", self._type, self.id, self.runs)
            super().acknowledge()
        elif failure:
            # Its worker told it, also to errbacks, and was lost before the message was acknowledged.
            self.death = failure
            self._bury(super().acknowledge)
        else:
            self._give_up(WorkerLostError(f"The worker was lost in all {self.runs} attempts to run the task."))

    def note_end(self) -> None:
        """Remember that this has ended, for who has it delivered again."""
        ended[frozenset(self.attempt.items())] = time.monotonic()

    def fail(self, error: Exception) -> None:
        """End a task after an error on its way through the worker, which is neither the task's nor its message's."""
        logger.exception("Internal worker error while handling task %s[%s]: %s", self._type, self.id, type(error).__name__)
        task_ready(self)
        if self.id in successful_requests:
            self.acknowledge()
        else:
            self.death = self.death or Death(FAILED, error, "".join(traceback.format_exception(error)))
            self._give_up(error)

    def on_failure(self, exc_info: Any, send_failed_event: bool = True, return_ok: bool = False) -> Any:
        """Note why the task failed, for when its message is acknowledged or rejected."""
        self.death = _death_by(exc_info.exception, str(exc_info.traceback))
        result = super().on_failure(exc_info, send_failed_event, return_ok)
        if self.death and self.acknowledged and not self.buried:
            # It was acknowledged before it ran (acks_late=False).
            self._bury(lambda: None)
        return result

    def on_timeout(self, soft: bool, timeout: float) -> Any:
        """Note that the task took too long."""
        if not soft:
            self.death = self.death or Death(TIME_LIMIT, TimeLimitExceeded(timeout))
        return super().on_timeout(soft, timeout)

    def _success_was_stored(self) -> Any:
        success = super()._success_was_stored()
        if success:
            self.death = None
        return success

    def _retry_worker_lost(self, exc: BaseException, exc_info: Any) -> bool:
        death, self.death = self.death, None
        retried = bool(super()._retry_worker_lost(exc, exc_info))
        if not retried:
            self.death = death
        return retried

    def _announce_revoked(self, *arguments: Any) -> None:
        self.death = None
        super()._announce_revoked(*arguments)

    def acknowledge(self) -> None:
        """Acknowledge the message, once it is kept if the task failed."""
        if self.death and not self.acknowledged:
            self._bury(super().acknowledge)
        else:
            self._end(super().acknowledge)

    def reject(self, requeue: bool = False) -> None:
        """Send the message again, or drop it once it is kept."""
        if self.acknowledged or self.buried:
            return
        if not requeue:
            self.death = self.death or Death(REJECTED, Reject(requeue=False))
            self._bury(partial(super().reject, requeue=False))
        elif self.is_broadcast and self.death is None:
            super().reject(requeue=True)
        elif self.death is None:
            # The task asked for it, which is no failure of its process.
            self.runs = self.earlier_runs
            self._send_again()
        elif self.is_broadcast or self.runs >= self.consumer.max_runs:
            self._give_up(self.death.exception)
        else:
            self._send_again()

    def _send_again(self) -> None:
        self.buried = True
        again = self.consumer.original(self.message).counted(self.runs)
        self.consumer.send(again, 0, super().acknowledge, self._not_sent_again)

    def _not_sent_again(self, error: Exception) -> None:
        self.buried = False
        self.death = self.death or Death(REJECTED, error)
        self._give_up(self.death.exception)

    def _give_up(self, exception: BaseException) -> None:
        """Do what Celery does after a failure that the task's own process could not report."""
        self.death = self.death or Death(WORKER_LOST, exception)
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
        self.note_end()

    def _bury(self, settle: Callable[[], Any]) -> None:
        if self.buried or self.death is None:
            return
        self.buried = True
        letter = self.consumer.letter(self.message, self.death, task=self._type, id=self.id, runs=self.runs, received=self.received)
        self.consumer.acknowledge_on_reject(self.message)
        self.consumer.keep(letter, partial(self._end, settle))


class CountingConsumer(Consumer):  # type: ignore[misc]
    """A consumer that keeps the messages of which no task can be made."""

    store: Store
    max_runs: int
    visibility_timeout: int
    #: The latest that was made of a message.
    request: CountedRequest | None = None

    def update_strategies(self) -> None:
        """Let all tasks, also those that are not derived from the application's class, use our requests."""
        for task in self.app.tasks.values():
            base = symbol_by_name(task.Request)
            if not issubclass(base, CountedRequest):
                base = type("Request", (CountedRequest,) if base is Request else (CountedRequest, base), {})
            base.consumer = self
            task.Request = base
        super().update_strategies()

    def create_task_handler(self, *arguments: Any, **options: Any) -> Callable[[Any], Any]:
        """Return what takes a message; with Celery's own, one of an unexpected form ends the worker or its connection, again and again."""
        handle = super().create_task_handler(*arguments, **options)

        def handle_any(message: Any) -> None:
            self.request = None
            try:
                if not self._keep_parked(message):
                    handle(message)
            except Exception as error:
                if self._is_of_broker(error):
                    raise
                request = self.request or self._request_of(message)
                if request:
                    request.fail(error)
                    return
                logger.exception("Received an invalid task message: %s", type(error).__name__)
                if not message.acknowledged:
                    self._bury(message, INVALID, error, partial(message.reject_log_error, logger, self.connection_errors))

        return handle_any

    def _keep_parked(self, message: Any) -> bool:
        """Try again to keep the dead letter of a parked message; return whether the message is one."""
        if not isinstance(message.headers, dict) or PARKED_HEADER not in message.headers:
            return False
        acknowledge = partial(message.ack_log_error, logger, self.connection_errors)
        try:
            letter = self.store.unparked(self.original(message))
        except UNREADABLE as error:
            self._bury(message, INVALID, error, acknowledge)
        else:
            self.keep(letter, acknowledge, TRIES_BEFORE_PARKING)
        return True

    def _is_of_broker(self, error: Exception) -> bool:
        """Tell whether an error is one of the connection, which Celery makes anew."""
        return isinstance(error, (*self.connection_errors, *self.channel_errors)) and not isinstance(error, OF_FORM)

    def _request_of(self, message: Any) -> CountedRequest | None:
        """Return what Celery itself makes of a message, or None if it refuses that: the message is malformed then."""
        kind = type("Request", (CountedRequest,), {"consumer": self})
        settle = {"on_ack": message.ack_log_error, "on_reject": message.reject_log_error, "connection_errors": self.connection_errors}
        try:
            request: CountedRequest = kind(message, app=self.app, hostname=self.hostname, eventer=self.event_dispatcher, **settle)
        except UNREADABLE:
            return None
        return request

    def on_decode_error(self, message: Any, exc: Exception) -> None:
        """Keep a message that cannot be read."""
        self._bury(message, UNDECODABLE, exc, partial(super().on_decode_error, message, exc))

    def on_unknown_message(self, body: Any, message: Any) -> None:
        """Keep a message that names no task."""
        self._bury(message, INVALID, ValueError("The message has no task name."), partial(super().on_unknown_message, body, message))

    def on_unknown_task(self, body: Any, message: Any, exc: Exception) -> None:
        """Keep a message for a task that this worker does not have."""
        unknown = NotRegistered(message.headers.get("task", "?"))
        self._bury(message, UNKNOWN_TASK, unknown, partial(super().on_unknown_task, body, message, exc))

    def on_invalid_task(self, body: Any, message: Any, exc: Exception) -> None:
        """Keep a message of which no task can be made; let one that is too early wait in the broker.

        Quorum queues have no prefetch limit that could be raised for each task that waits in a worker: a few of them would stop it.
        Celery's senders let them wait in the broker. Others need not.
        """
        if isinstance(exc, TooEarly) and exc.delay < 2**MAX_NUMBER_OF_BITS_TO_USE:
            acknowledge = partial(message.ack_log_error, logger, self.connection_errors)
            self.send(self.original(message), exc.delay, acknowledge, lambda error: self._bury(message, REJECTED, error, acknowledge))
            return
        reason = UNDECODABLE if isinstance(exc, ContentDisallowed) else INVALID
        self._bury(message, reason, exc, partial(super().on_invalid_task, body, message, exc))

    def _bury(self, message: Any, reason: str, error: Exception, settle: Callable[[], Any]) -> None:
        def settle_surely() -> None:
            try:
                settle()
            except Exception as error:
                if self._is_of_broker(error):
                    raise
                # Celery looks for an id and a name also where there are none, and in a body that it cannot read.
                logger.exception("Cannot report an invalid task message")
                if not message.acknowledged:
                    message.reject_log_error(logger, self.connection_errors)

        self.acknowledge_on_reject(message)
        self.keep(self.letter(message, Death(reason, error, "".join(traceback.format_exception(error)))), settle_surely)

    def acknowledge_on_reject(self, message: Any) -> None:
        """Make Celery's handlers acknowledge a message that is stored as a dead letter, where they would reject it.

        RabbitMQ's dead letter policy would store a rejected message a second time, and a replay would run the task twice.
        """
        if isinstance(self.store, RabbitStore):
            message.reject = lambda requeue=False: message.ack()

    def fate(self, attempt: dict[str, Any], since: float) -> tuple[Fate, Death | None]:
        """Return what became of an attempt at a task that was first delivered again then, and how it failed if that is stored.

        Where nobody knows, it may still run.
        """
        id, asked = attempt["id"], attempt | {"age": time.time() - since}
        fates, failure = {fate_here(**asked)}, None
        try:
            result = self.app.backend._get_task_meta_for(id)
            if result["status"] in (SUCCESS, FAILURE, REVOKED) and _seconds(result["date_done"]) >= since:
                if result["status"] != FAILURE:
                    return Fate.ENDED, None
                failure = Death(FAILED, result["result"], result["traceback"])
        except (NotImplementedError, *UNREADABLE) as error:
            # Results are disabled, or this one says nothing here.
            logger.debug("No result is available for task %s: %s", id, type(error).__name__)
        except Exception as error:
            logger.error("Cannot look up the result of task %s: %s: %s", id, type(error).__name__, error)
            return Fate.RUNS, None
        if fates == {Fate.LOST}:
            mailbox = self.app.control.mailbox
            try:
                answers = self.app.control.broadcast("fate_of_task", arguments=asked, reply=True, timeout=ANSWER_TIMEOUT)
            except Exception as error:
                logger.error("Cannot ask other workers about task %s: %s: %s", id, type(error).__name__, error)
                return Fate.RUNS, None
            fates |= {fate for answer in answers or () for fate in answer.values() if fate in tuple(Fate)}
            # This one does not answer either.
            if (getattr(mailbox, "asked", None) or 0) - self.app.conf.worker_enable_remote_control > len(answers or ()):
                fates.add(Fate.RUNS)
        return next(fate for fate in (Fate.ENDED, Fate.RUNS, Fate.LOST) if fate in fates), failure

    def letter(self, message: Any, death: Death, task: str = "", id: str = "", runs: int = 0, received: float | None = None) -> DeadLetter:
        """Return the dead letter of a message."""
        original, now = self.original(message), time.time()
        return DeadLetter(
            id=storable(str(id or original.id)),
            task=storable(str(task or original.task)),
            reason=death.reason,
            original=original,
            # One that cannot be pickled comes from its process as a wrapper.
            exception=getattr(death.exception, "exc_cls_name", type(death.exception).__name__),
            message=str(death.exception),
            traceback=death.traceback,
            runs=runs,
            retries=original.retries,
            received=received or now,
            failed=now,
            hostname=self.hostname,
        )

    def original(self, message: Any) -> Original:
        """Return a message as it was, with its queue."""
        delivery = message.delivery_info
        tag, route = delivery.get("consumer_tag"), (delivery.get("exchange"), delivery.get("routing_key"))
        by_tag = (name for name, its in self.task_consumer._active_tags.items() if its == tag)
        if is_broadcast(message):
            # The queue's own name differs for each worker, but a replay reaches them all.
            return Original.of(message, route[1])
        by_route = (name for name, queue in self.app.amqp.queues.items() if (queue.exchange.name, queue.routing_key) == route)
        return Original.of(message, next(by_tag, None) or next(by_route, None) or str(route[1]))

    def keep(self, letter: DeadLetter, settle: Callable[[], Any], tries: int = 1) -> None:
        """Keep a dead letter, settle its message, and tell who follows events; if it cannot be kept, try again later.

        A worker that stops before has its message delivered again, for it is still unacknowledged.
        """
        task, id, queue = (_one_line(text) for text in (letter.task, letter.id, letter.original.queue))
        try:
            self.store.add(letter)
        except Exception as error:
            problem = f"{type(error).__name__}: {error}"
            refused = is_permanent(error) or tries >= TRIES_BEFORE_PARKING
            if refused and time.time() - letter.failed > self.store.expire:
                logger.critical(
                    "Dropped task %s[%s]: the broker refused its dead letter for longer than dead_letters_expire: %s", task, id, problem
                )
                settle()
            elif refused and self._park(letter):
                logger.error(
                    "The broker rejected the dead letter for %s[%s]. Requeued it to retry in %d s: %s", task, id, REFUSED_INTERVAL, problem
                )
                settle()
            else:
                interval = REFUSED_INTERVAL if is_permanent(error) else RETRY_INTERVAL
                logger.error("Cannot store a dead letter. Retrying in %d s: %s", interval, problem)
                self._later(interval, self.keep, letter, settle, tries + 1, free_slot=is_permanent(error))
            return
        settle()
        fields = {"task_name": task, "task_id": id, "queue": queue, "reason": letter.reason}
        logger.error("Task %s[%s] from queue %s was stored as a dead letter: %s", task, id, queue, letter.reason, extra=fields)
        if self.event_dispatcher:
            where = {"name": letter.task, "queue": letter.original.queue}
            self.event_dispatcher.send("task-dead-lettered", uuid=letter.id, reason=letter.reason, **where)

    def insist(self, store: Callable[[], Any], settle: Callable[[], Any]) -> None:
        """Call `store` until it succeeds, then call `settle`. Deprecated: `keep` and `send` also handle permanent errors."""
        try:
            store()
        except Exception as error:
            logger.error("Cannot write to the broker, retrying in %d s: %s: %s", RETRY_INTERVAL, type(error).__name__, error)
            self.timer.call_after(RETRY_INTERVAL, self.insist, (store, settle))
        else:
            settle()

    def _park(self, letter: DeadLetter) -> bool:
        """Let the message of a dead letter wait in the broker; return whether the broker took it."""
        if self.store.least_delay == math.inf:
            return False
        try:
            self.store.send(self.store.parked(letter), REFUSED_INTERVAL)
        except Exception as error:
            logger.error("Cannot requeue the rejected dead letter for task %s: %s: %s", _one_line(letter.id), type(error).__name__, error)
            return False
        return True

    def _later(self, seconds: float, function: Callable[..., None], *arguments: Any, free_slot: bool) -> None:
        """Call a function later; with `free_slot`, take one more task meanwhile, as for a task with an ETA."""
        qos = self.qos

        def call() -> None:
            if free_slot:
                qos.decrement_eventually()
            function(*arguments)

        if free_slot:
            qos.increment_eventually()
        self.timer.call_after(seconds, call)

    def send(
        self, original: Original, delay: float, settle: Callable[[], Any], on_refusal: Callable[[Exception], None], tries: int = 1
    ) -> None:
        """Publish a copy of a message, then settle the message; try again later, unless the broker will never take the copy."""
        try:
            self.store.send(original, delay)
        except Exception as error:
            # A queue or a permission may be missing for a moment only.
            if is_too_large(error) or (is_permanent(error) and tries > 1):
                on_refusal(error)
                return
            logger.error("Cannot requeue a task. Retrying in %d s: %s: %s", RETRY_INTERVAL, type(error).__name__, error)
            self.timer.call_after(RETRY_INTERVAL, self.send, (original, delay, settle, on_refusal, tries + 1))
        else:
            settle()


def install(app: Celery, settings: Settings) -> None:
    """Keep the tasks of an application that fail for good, and bound the runs of those that take their process down."""
    store = store_of(app, settings)
    if not settings.dead_letters or store is None:
        return
    base = symbol_by_name(app.conf.worker_consumer)
    bases = (CountingConsumer,) if base is Consumer else (CountingConsumer, base)
    app.conf.worker_consumer = type(
        "Consumer", bases, {"store": store, "max_runs": settings.max_runs, "visibility_timeout": settings.visibility_timeout}
    )
