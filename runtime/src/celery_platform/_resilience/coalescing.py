"""Skips a task if an identical task started after it was sent, and succeeded.

Senders and workers read the time from one Redis process, so their own clocks do not matter. Nothing is locked: without a stamp, a
record or a reply, the task runs.
"""

from __future__ import annotations

import hmac
import logging
import math
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from billiard.einfo import ExceptionInfo
from celery import Celery, signals
from celery.exceptions import TaskRevokedError
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.utils import json

from celery_platform._brokers.broadcast import is_broadcast
from celery_platform._brokers.redis.lua import Script
from celery_platform._compat import extensions
from celery_platform._core.constants import BUILT_IN_PREFIXES, SKIPPED
from celery_platform._core.layout import COALESCE_CLOCK, COALESCE_RUNS
from celery_platform._core.messages import BROKER_HISTORY, MALFORMED_ERRORS, TASK_SCHEMA
from celery_platform._dead_letters.model import SINCE_HEADER
from celery_platform._execution.pausing import queue_of
from celery_platform._resilience.gates import first_match
from celery_platform._resilience.slot_store import SlotStore
from celery_platform.exceptions import SlotsUnavailable
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.resilience")

COALESCE = Script("coalesce")
#: The header with the server's ID and its time, from just before the task was sent.
HEADER = "celery_platform_stamp"
#: Seconds for which Redis is left alone after an error.
BACKOFF = 10
#: Characters of a digest that select its field. This bounds the hash at 65,536 records, and a collision only costs a run.
FIELD_LENGTH = 4
#: The headers that do not change a task's work. Any other header may, such as one that names a tenant.
NEUTRAL = {*TASK_SCHEMA, *BROKER_HISTORY, "argsrepr", "kwargsrepr", "compression", "periodic_task_name", "baggage"}
NEUTRAL_PREFIXES = ("celery_platform", "sentry-", "traceparent", "tracestate", "x-datadog-")
#: A task with any of these fields has more to do than its own work.
WORKFLOW = ("retries", "group", "chord", "chain", "callbacks", "errbacks", "replaced_task_nesting")


class Run(NamedTuple):
    """The start of a run: in microseconds of `server`, and as a Unix time on the worker's clock."""

    digest: str
    server: str
    stamp: int
    clock: float
    id: str

    def covers(self, digest: str, sent: object, eta: float) -> bool:
        """Return whether a success of this run has done the work of a task with this header and due time."""
        server, _, stamp = str(sent).partition(" ")
        return (self.digest, self.server) == (digest, server) and self.stamp > int(stamp) and min(self.clock, self.stamp / 1e6) >= eta


class Ledger:
    """The recent successes. Any thread may use it, and it raises no errors of Redis."""

    def __init__(self, settings: Settings) -> None:
        self._store, self._patterns, self._skip_until = SlotStore(settings), settings.coalesce, -math.inf
        self._keys = [settings.key_prefix + key for key in (COALESCE_CLOCK, COALESCE_RUNS, ":absent")]
        # Without a key, a reader of Redis could test guesses of encrypted arguments.
        self._secret = settings.encryption_keys.get_secret_value().encode() if settings.encryption_keys else b""

    def applies_to(self, task: str) -> bool:
        """Return whether the setting selects a task name."""
        return bool(first_match(task, self._patterns)) and not task.startswith(BUILT_IN_PREFIXES)

    def _call(self, *arguments: str) -> Any:
        try:
            if time.monotonic() >= self._skip_until:
                return self._store.run(COALESCE, self._keys if arguments else self._keys[:1], *arguments)
        except SlotsUnavailable as error:
            self._skip_until = time.monotonic() + BACKOFF
            logger.warning("Redundant tasks are not skipped for %s s: %s", BACKOFF, error)
        return None

    def stamp(self, sender: str, headers: dict[str, Any], **_: object) -> None:
        """Add the header to an outgoing task. A header that it has inherited is too old."""
        headers.pop(HEADER, None)
        if self.applies_to(sender) and (reply := self._call()):
            headers[HEADER] = f"{reply[0].decode()} {reply[1]}"

    def digest(self, headers: Mapping[str, Any], *call: object) -> str:
        """Return the identity of a task's work. Raises one of MALFORMED_ERRORS if JSON cannot represent it."""
        merged = {**(headers.get("headers") or {}), **headers}
        own = {name: value for name, value in merged.items() if name not in NEUTRAL and not name.startswith(NEUTRAL_PREFIXES)}
        return hmac.new(self._secret, json.dumps([own, *call], sort_keys=True).encode(), "sha256").hexdigest()[:32]

    def start(self, digest: str, id: str, sent: object, eta: float = 0) -> tuple[Run | None, Run | None]:
        """Return the run that starts now, and the earlier run that makes it redundant."""
        if not (reply := self._call(digest[:FIELD_LENGTH])):
            return None, None
        with suppress(*MALFORMED_ERRORS):
            if (earlier := Run(*json.loads(reply[2]))).covers(digest, sent, eta):
                return None, earlier
        return Run(digest, reply[0].decode(), reply[1], time.time(), id[:64]), None

    def succeeded(self, run: Run) -> None:
        """Record a success."""
        self._call(run.digest[:FIELD_LENGTH], json.dumps(run))


def _skipping(execute: Callable[..., Any]) -> Callable[..., Any]:
    def skip_or_execute(request: _Request, *arguments: Any, **options: Any) -> Any:
        if request._ledger.applies_to(request.task.name) and (earlier := request._redundant_after()):
            request._skip(earlier)
            # On this exception, the worker releases the process and does nothing else.
            raise TaskRevokedError(request.id)
        return execute(request, *arguments, **options)

    return skip_or_execute


def _recording(on_success: Callable[..., Any]) -> Callable[..., Any]:
    def record_and_call(request: _Request, result: Any, **options: Any) -> Any:
        if request._run and not isinstance(result, ExceptionInfo) and not result[0]:
            request._ledger.succeeded(request._run)
        return on_success(request, result, **options)

    return record_and_call


class _Request(extensions.Wrapper):
    _ledger: Ledger
    _run: Run | None = None
    _is_skipped = False

    def __init_subclass__(cls, **options: Any) -> None:
        # Celery derives a class for each task (create_request_cls), whose methods do not call super().
        super().__init_subclass__(**options)
        if "execute_using_pool" in vars(cls):
            cls.execute_using_pool = _skipping(cls.execute_using_pool)
            cls.on_success = _recording(cls.on_success)

    def _redundant_after(self) -> Run | None:
        message, earlier = self.message, None
        with suppress(*MALFORMED_ERRORS):
            if not is_broadcast(message):
                fields = self._request_dict | (self._payload[2] or {})
                must_run = any(map(fields.get, WORKFLOW)) or SINCE_HEADER in message.headers or message.delivery_info.get("redelivered")
                digest = self._ledger.digest(message.headers, self.task.name, queue_of(message), self.args, self.kwargs)
                eta = maybe_make_aware(maybe_iso8601(fields["eta"]), self.tzlocal).timestamp() if fields.get("eta") else 0
                self._run, earlier = self._ledger.start(digest, str(self.id), None if must_run else message.headers.get(HEADER), eta)
        return earlier

    def _skip(self, earlier: Run) -> None:
        reason, self._is_skipped = f"{SKIPPED} {earlier.id!r} started after it was sent, and succeeded", True
        logger.info("Task %s[%s] was %s", self.name, self.id, reason)
        if not (self.store_errors or self._request_dict.get("ignore_result", True)):
            # The caller has asked for a result that the task does not store by default.
            self.task.backend.mark_as_revoked(self.id, reason, request=self._context)
        self._announce_revoked(reason, False, None, False)
        # Defined in _beat/successes.py.
        getattr(self, "_report_periodic_success", lambda: None)()

    def send_event(self, type: str, **fields: Any) -> Any:
        return super().send_event(type, **fields | ({"skipped": True} if self._is_skipped else {}))


def install(app: Celery, settings: Settings) -> None:
    """Make an application stamp the selected tasks, and its workers skip the redundant ones."""
    ledger = Ledger(settings)
    signals.before_task_publish.connect(ledger.stamp, weak=False, dispatch_uid=HEADER)
    extensions.add("request", type("Request", (_Request, extensions.Wrapper), {"_ledger": ledger}), app)
