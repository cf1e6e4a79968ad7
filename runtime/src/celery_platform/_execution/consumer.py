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
from functools import partial
from typing import Any

from celery import Celery
from celery.exceptions import (
    NotRegistered,
)
from celery.states import FAILURE, REVOKED, SUCCESS
from celery.worker.consumer import Consumer
from celery.worker.request import Request
from kombu.exceptions import ContentDisallowed
from kombu.utils.imports import symbol_by_name

from celery_platform._brokers.broadcast import is_broadcast
from celery_platform._brokers.errors import is_permanent, is_too_large
from celery_platform._brokers.rabbitmq import channel as rabbitmq
from celery_platform._compat import extensions
from celery_platform._compat.delayed_delivery import MAX_NUMBER_OF_BITS_TO_USE
from celery_platform._core.messages import MALFORMED_ERRORS, storable
from celery_platform._dead_letters.model import (
    FAILED,
    INVALID,
    PARKED_HEADER,
    REJECTED,
    UNDECODABLE,
    UNKNOWN_TASK,
    UNREADABLE_ERRORS,
    DeadLetter,
    Original,
)
from celery_platform._dead_letters.selection import store_for
from celery_platform._dead_letters.store import Store
from celery_platform._execution import attempts
from celery_platform._execution.attempts import REPLY_TIMEOUT, AttemptState, local_state, timestamp
from celery_platform._execution.request import CountedRequest, Failure, TooEarly
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.deliveries")

#: Failed tries after which its message is parked although the error may be temporary, as that of a full queue.
TRIES_BEFORE_PARKING = 6
#: Seconds until the next try of a dead letter that the broker refuses.
REFUSED_INTERVAL = 60
#: Characters of a name or an id that the log shows of a dead letter, which anybody can send.
MAX_LOGGED_LENGTH = 200


def _one_line(text: str) -> str:
    """Return what a message says of itself as part of a line of the log: short, and without control characters."""
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text[:MAX_LOGGED_LENGTH])


class CountingConsumer(Consumer):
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
        except UNREADABLE_ERRORS as error:
            self._bury(message, INVALID, error, acknowledge)
        else:
            self.store_then_settle(letter, acknowledge, TRIES_BEFORE_PARKING)
        return True

    def _is_of_broker(self, error: Exception) -> bool:
        """Tell whether an error is one of the connection, which Celery makes anew."""
        return isinstance(error, (*self.connection_errors, *self.channel_errors)) and not isinstance(error, MALFORMED_ERRORS)

    def _request_of(self, message: Any) -> CountedRequest | None:
        """Return what Celery itself makes of a message, or None if it refuses that: the message is malformed then."""
        kind = extensions.extended("request", type("Request", (CountedRequest,), {"consumer": self}), self.app)
        settle = {"on_ack": message.ack_log_error, "on_reject": message.reject_log_error, "connection_errors": self.connection_errors}
        try:
            request: CountedRequest = kind(message, app=self.app, hostname=self.hostname, eventer=self.event_dispatcher, **settle)
        except UNREADABLE_ERRORS:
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
        self.store_then_settle(self.letter(message, Failure(reason, error, "".join(traceback.format_exception(error)))), settle_surely)

    def acknowledge_on_reject(self, message: Any) -> None:
        """Make Celery's handlers acknowledge a message that is stored as a dead letter, where they would reject it."""
        if isinstance(message, rabbitmq.Message):
            message.is_dead_letter = True

    def attempt_state(self, attempt: dict[str, Any], since: float) -> tuple[AttemptState, Failure | None]:
        """Return what became of an attempt at a task that was first delivered again then, and how it failed if that is stored.

        Where nobody knows, it may still run.
        """
        id, asked = attempt["id"], attempt | {"age": time.time() - since}
        fates, failure = {local_state(**asked)}, None
        try:
            result = self.app.backend._get_task_meta_for(id)
            if result["status"] in (SUCCESS, FAILURE, REVOKED) and timestamp(result["date_done"]) >= since:
                if result["status"] != FAILURE:
                    return AttemptState.ENDED, None
                failure = Failure(FAILED, result["result"], result["traceback"])
        except (NotImplementedError, *UNREADABLE_ERRORS) as error:
            # Results are disabled, or this one says nothing here.
            logger.debug("No result is available for task %s: %s", id, type(error).__name__)
        except Exception as error:
            logger.error("Cannot look up the result of task %s: %s: %s", id, type(error).__name__, error)
            return AttemptState.RUNS, None
        if fates == {AttemptState.LOST}:
            mailbox = self.app.control.mailbox
            try:
                answers = self.app.control.broadcast("fate_of_task", arguments=asked, reply=True, timeout=REPLY_TIMEOUT)
            except Exception as error:
                logger.error("Cannot ask other workers about task %s: %s: %s", id, type(error).__name__, error)
                return AttemptState.RUNS, None
            fates |= {fate for answer in answers or () for fate in answer.values() if fate in tuple(AttemptState)}
            # This one does not answer either.
            if (getattr(mailbox, "asked", None) or 0) - self.app.conf.worker_enable_remote_control > len(answers or ()):
                fates.add(AttemptState.RUNS)
        return next(fate for fate in (AttemptState.ENDED, AttemptState.RUNS, AttemptState.LOST) if fate in fates), failure

    def letter(
        self, message: Any, death: Failure, task: str = "", id: str = "", runs: int = 0, received: float | None = None
    ) -> DeadLetter:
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

    def store_then_settle(self, letter: DeadLetter, settle: Callable[[], Any], tries: int = 1) -> None:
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
                interval = REFUSED_INTERVAL if is_permanent(error) else attempts.RETRY_INTERVAL
                logger.error("Cannot store a dead letter. Retrying in %d s: %s", interval, problem)
                self._later(interval, self.store_then_settle, letter, settle, tries + 1, free_slot=is_permanent(error))
            return
        settle()
        fields = {"task_name": task, "task_id": id, "queue": queue, "reason": letter.reason}
        logger.error("Task %s[%s] from queue %s was stored as a dead letter: %s", task, id, queue, letter.reason, extra=fields)
        if self.event_dispatcher:
            where = {"name": letter.task, "queue": letter.original.queue}
            self.event_dispatcher.send("task-dead-lettered", uuid=letter.id, reason=letter.reason, **where)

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
            logger.error("Cannot requeue a task. Retrying in %d s: %s: %s", attempts.RETRY_INTERVAL, type(error).__name__, error)
            self.timer.call_after(attempts.RETRY_INTERVAL, self.send, (original, delay, settle, on_refusal, tries + 1))
        else:
            settle()


def install(app: Celery, settings: Settings) -> None:
    """Keep the tasks of an application that fail for good, and bound the runs of those that take their process down."""
    store = store_for(app, settings)
    if not settings.dead_letters or store is None:
        return
    base = symbol_by_name(app.conf.worker_consumer)
    bases = (CountingConsumer,) if base is Consumer else (CountingConsumer, base)
    app.conf.worker_consumer = type(
        "Consumer", bases, {"store": store, "max_runs": settings.max_runs, "visibility_timeout": settings.visibility_timeout}
    )
