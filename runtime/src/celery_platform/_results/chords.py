"""Keeps the state of a chord whose header tasks finish far apart, and reports a chord that has expired.

Chord counters expire independently of results (`result_chord_expires`, from the setting `chord_expires`). Each finished header task
restarts that period. `ChordBackend` overrides `RedisBackend.on_chord_part_return` (celery/backends/redis.py, 5.7.0), in which:
- The header results of a nested chord, which its body needs, expire before its counters.
- The keys of a failed or completed chord are kept as long as those of a waiting chord.
- A header task that finishes while Redis is unavailable fails, although its result is stored.
- A header task that finishes after the counters have expired is silently ignored.

The last case is reported like other chord failures: in the body's result, to its errbacks and in the log. If no header task finished
before the expiry, it is detected only when one finishes more than MAX_SEND_TIME seconds after another. The override can be removed when
Celery handles all four cases.

Before 5.7, Celery keeps counters as long as results. For those versions, `set_chord_size`, which producers call, is overridden too. Both
methods then keep the counters for at least `chord_expires`, and a chord that expires after that is not reported.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from celery import maybe_signature, states
from celery.app.task import Context
from celery.backends.redis import RedisBackend
from celery.exceptions import ChordError
from kombu.exceptions import OperationalError

from celery_platform._brokers.errors import is_transient_write_error
from celery_platform._brokers.redis.failover import Demoted
from celery_platform._compat import extensions
from celery_platform._core import task_signals

logger = logging.getLogger("celery_platform.chords")


#: Seconds that publishing a chord may take. Celery stores its size only when the last header task is sent.
MAX_SEND_TIME = 600
#: Lifetime of the marker that a header task has finished, as a multiple of `chord_expires`.
MARKER_EXPIRY_FACTOR = 12
#: Retries for counting a header task. They take half a minute in total, like those for storing a result.
COUNT_RETRIES = 4
#: From Celery 5.7 on, chord counters have their own expiry.
HAS_CHORD_EXPIRES = hasattr(RedisBackend, "chord_expires")


def install() -> None:
    """Extend the chord handling of this process's Redis result backends. Other backends are not affected."""
    extensions.add("backend", ChordBackend)


class ChordBackend(RedisBackend):
    """Keeps the counters of a waiting chord, and retries counting a finished header task."""

    def on_chord_part_return(self, request: Context, *args: Any, **kwargs: Any) -> Any:
        """Count a finished header task."""
        part_return = super().on_chord_part_return
        result = count_part(lambda _, *args, **kwargs: part_return(*args, **kwargs), self, request, *args, **kwargs)
        if request.group and request.id:
            with _logging_errors(request.group):
                maintain_chord(self, request) if HAS_CHORD_EXPIRES else extend_counters(self, request.group)
        return result

    def apply_chord(self, header_result_args: tuple[str, Any], *args: Any, **kwargs: Any) -> Any:
        """Prepare a chord. Raises OperationalError if Redis is unreachable."""
        with _requiring_redis(self, "The chord was not sent"):
            # Celery may not use Redis until it has sent all header tasks but the last.
            self.ensure(self.get, (self.get_key_for_group(header_result_args[0]),))
            return super().apply_chord(header_result_args, *args, **kwargs)

    @task_signals.propagating
    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        """Store the number of header tasks. Raises OperationalError if Redis is unreachable."""
        with _requiring_redis(self, "Some of its header tasks may run, but its body will not"):
            super().set_chord_size(group_id, chord_size)
        if not HAS_CHORD_EXPIRES:
            with _logging_errors(group_id):
                extend_counters(self, group_id)


@contextmanager
def _requiring_redis(backend: RedisBackend, consequence: str) -> Iterator[None]:
    try:
        yield
    except backend.connection_errors as error:
        raise OperationalError(f"A chord needs the result backend, which is unavailable. {consequence}: {error}") from error


@contextmanager
def _logging_errors(group: str) -> Iterator[None]:
    try:
        yield
    except Exception:
        # Not raised, because the header task is already counted, or the group_key chord is already sent.
        logger.exception("Cannot extend the expiry of chord %s", group)


def count_part(part_return: Callable[..., Any], backend: RedisBackend, request: Context, *arguments: Any, **options: Any) -> Any:
    """Count a finished header task. Retry on errors if the backend also retries storing results (retries.py).

    Each retry waits until the claim of the previous attempt has expired, because that attempt's reply may have been lost.
    """
    claim_seconds = max(5, 2 * (backend.app.conf.result_chord_join_timeout or 5))
    for _ in range(COUNT_RETRIES):
        try:
            return part_return(backend, request, *arguments, **options)
        except Exception as error:
            # Before 5.7, counting is not idempotent for an unordered chord, so only a write that Redis refused can be repeated.
            repeatable = (
                backend._chord_zset or hasattr(backend, "chord_expires") or isinstance(error, Demoted) or is_transient_write_error(error)
            )
            if not (repeatable and backend.always_retry and backend.exception_safe_to_retry(error)):
                raise
            logger.warning(
                "Cannot record a finished header task of chord %s. Retrying in %d s: %s", request.group, claim_seconds + 1, error
            )
            time.sleep(claim_seconds + 1)
    return part_return(backend, request, *arguments, **options)


def extend_counters(backend: RedisBackend, group: str) -> None:
    """Extend the counters of a waiting chord to `result_chord_expires`.

    Raises:
        redis.exceptions.RedisError: if Redis is unavailable.
    """
    results, difference, size = (backend.get_key_for_group(group, f".{key}") for key in "jts")
    seconds = backend.prepare_expires(backend.app.conf["result_chord_expires"], int)
    # Celery keeps the counters as long as results, or for ever. That time is never shortened.
    if not backend.expires or (seconds or 0) <= backend.expires:
        return
    with backend.client.pipeline() as pipe:
        (pipe.zcard if backend._chord_zset else pipe.llen)(results)
        finished, added, total = pipe.get(difference).get(size).execute()
        # If all header tasks have finished and the keys still exist, the chord has failed.
        if finished < int(total or 0) + int(added or 0):
            pipe.expire(results, seconds).expire(difference, seconds).expire(size, seconds).execute()


def maintain_chord(backend: RedisBackend, request: Context) -> None:
    """After a header task has finished, extend the keys of a waiting chord, release those of a finished one, or fail an expired one.

    Raises:
        redis.exceptions.RedisError: if Redis is unavailable.
    """
    group_key = backend.get_key_for_group(request.group)
    results, difference, size, counted, claim, marker = (backend.get_key_for_group(request.group, f".{key}") for key in "jtsdcx")
    now, expires = time.time(), backend.chord_expires or 0
    with backend.client.pipeline() as pipe:
        pipe.get(claim).exists(size).exists(group_key).set(marker, now, nx=True, ex=expires * MARKER_EXPIRY_FACTOR or None).get(marker)
        claimed, waiting, nested, _, first_finish = pipe.execute()
    if claimed and (claimed in (b"done", "done") or not waiting):
        # The chord has completed or failed. Its keys stay as long as results, to recognise a header task that runs again.
        with backend.client.pipeline() as pipe:
            pipe.delete(marker)
            for key in (group_key, results, difference, counted) if backend.expires else ():
                pipe.expire(key, backend.expires)
            pipe.execute()
    elif waiting:
        if nested and backend._chord_result_expires:
            backend.client.expire(backend.get_key_for_task(request.id), backend._chord_result_expires)
    elif not claimed and now - float(first_finish) > MAX_SEND_TIME:
        fail_expired_chord(backend, request)
        backend.client.delete(results, difference, counted, marker)


def fail_expired_chord(backend: RedisBackend, request: Context) -> None:
    """Fail a chord whose counters have expired, unless its body already has a final state."""
    body = maybe_signature(request.chord, app=backend.app)
    if body.id and backend.get_state(body.id) in states.READY_STATES:
        return
    message = f"chord {request.group} expired: its header tasks finished over {backend.chord_expires} s apart, so {body.task} will not run"
    logger.error("%s. To allow more time, increase CELERY_PLATFORM_CHORD_EXPIRES", message)
    try:
        # chord_error_from_stack() needs an exception that is being handled.
        raise ChordError(message)
    except ChordError as error:
        backend.chord_error_from_stack(body, error)
