"""Chords whose parts end far apart: what they need is kept as long as they wait, and one that is dropped is told.

What a chord counts by is kept apart from results (`result_chord_expires`, the setting `chord_expires`; each part that ends
begins the time anew). Overrides `RedisBackend.on_chord_part_return` (celery/backends/redis.py, 5.7.0), in which
- the results of the parts of a nested chord, which its body is made of, are not kept as long as its counters,
- what a chord leaves that failed, or is done with, is kept as long as if it still waited,
- a part that ends while Redis is away fails, though its result is stored,
- a part that ends when the counters are gone is silently ignored.
The last is told as other failures of chords are: to the body's result and errbacks, and to the log. Of a chord in which no
part ended in time, only parts that end SENDING seconds after another can tell. Can go when Celery does all that.

Celery before 5.7 keeps counters as long as results. There `set_chord_size`, which senders call, is overridden as well: both keep
them for at least `chord_expires`, and a chord that is dropped after that is not told.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from celery import Celery, maybe_signature, states
from celery.app.task import Context
from celery.backends.redis import RedisBackend
from celery.exceptions import ChordError

from celery_platform._brokers.errors import is_transient_write_error
from celery_platform._brokers.redis.failover import Demoted
from celery_platform._compat import extensions
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.chords")


#: Seconds for which a chord may still be on its way: Celery sets its size only when its last part is sent.
MAX_SEND_TIME = 600
#: Times `chord_expires` for which it is known that a part of a chord has ended.
MARKER_EXPIRY_FACTOR = 12
#: Tries to count a part, before the last one; half a minute in all, as for a result.
COUNT_RETRIES = 4
#: From Celery 5.7 on, chord counters have an expiry of their own.
HAS_CHORD_EXPIRES = hasattr(RedisBackend, "chord_expires")


def install(app: Celery, settings: Settings) -> None:
    """Guard the chords of this process; those of other result backends than Redis are left as they are."""
    extensions.add("backend", ChordBackend)


class ChordBackend(RedisBackend):
    """Keeps the counters of a waiting chord, and retries counting a finished header task."""

    def on_chord_part_return(self, request: Context, *args: Any, **kwargs: Any) -> Any:
        """Count a finished header task."""
        result = count_part(super().on_chord_part_return.__func__, self, request, *args, **kwargs)
        if request.group and request.id:
            with _logging_errors(request.group):
                maintain_chord(self, request) if HAS_CHORD_EXPIRES else extend_counters(self, request.group)
        return result

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        """Store the number of header tasks."""
        super().set_chord_size(group_id, chord_size)
        if not HAS_CHORD_EXPIRES:
            with _logging_errors(group_id):
                extend_counters(self, group_id)


@contextmanager
def _logging_errors(group: str) -> Iterator[None]:
    try:
        yield
    except Exception:
        # The part has counted, or all are sent.
        logger.exception("Cannot extend the expiry of chord %s", group)


def count_part(part_return: Callable[..., Any], backend: Any, request: Any, *arguments: Any, **options: Any) -> Any:
    """Count a part that has ended, and try again where the process does so for its result (results.py).

    Each time comes when the claim of an earlier one, whose answer was lost, has expired.
    """
    claim = max(5, 2 * (backend.app.conf.result_chord_join_timeout or 5))
    for _ in range(COUNT_RETRIES):
        try:
            return part_return(backend, request, *arguments, **options)
        except Exception as error:
            # Before 5.7, an unordered chord counts a part each time, so only a write that Redis refused can be repeated.
            repeatable = (
                backend._chord_zset or hasattr(backend, "chord_expires") or isinstance(error, Demoted) or is_transient_write_error(error)
            )
            if not (repeatable and backend.always_retry and backend.exception_safe_to_retry(error)):
                raise
            logger.warning("Cannot record a finished header task of chord %s. Retrying in %d s: %s", request.group, claim + 1, error)
            time.sleep(claim + 1)
    return part_return(backend, request, *arguments, **options)


def extend_counters(backend: Any, group: str) -> None:
    """Keep what a chord counts by as long as one may wait, if it does.

    Raises:
        redis.exceptions.RedisError: if Redis is away.
    """
    results, difference, size = (backend.get_key_for_group(group, f".{key}") for key in "jts")
    seconds = backend.prepare_expires(backend.app.conf["result_chord_expires"], int)
    # Celery keeps the counters as long as results, or for ever. That time is never shortened.
    if not backend.expires or (seconds or 0) <= backend.expires:
        return
    with backend.client.pipeline() as pipe:
        (pipe.zcard if backend._chord_zset else pipe.llen)(results)
        ended, more, parts = pipe.get(difference).get(size).execute()
        # One whose parts have all ended has failed if it is still there.
        if ended < int(parts or 0) + int(more or 0):
            pipe.expire(results, seconds).expire(difference, seconds).expire(size, seconds).execute()


def maintain_chord(backend: Any, request: Any) -> None:
    """Keep what a chord needs once one of its parts has ended, let go what it no longer needs, and tell if it is dropped.

    Raises:
        redis.exceptions.RedisError: if Redis is away.
    """
    whole = backend.get_key_for_group(request.group)
    results, difference, size, known, claim, ended = (backend.get_key_for_group(request.group, f".{key}") for key in "jtsdcx")
    now, kept = time.time(), backend.chord_expires or 0
    with backend.client.pipeline() as pipe:
        pipe.get(claim).exists(size).exists(whole).set(ended, now, nx=True, ex=kept * MARKER_EXPIRY_FACTOR or None).get(ended)
        claimed, waits, nested, _, first = pipe.execute()
    if claimed and (claimed in (b"done", "done") or not waits):
        # It is done, or has failed; a part that runs again must still be known.
        with backend.client.pipeline() as pipe:
            pipe.delete(ended)
            for key in (whole, results, difference, known) if backend.expires else ():
                pipe.expire(key, backend.expires)
            pipe.execute()
    elif waits:
        if nested and backend._chord_result_expires:
            backend.client.expire(backend.get_key_for_task(request.id), backend._chord_result_expires)
    elif not claimed and now - float(first) > MAX_SEND_TIME:
        fail_expired_chord(backend, request)
        backend.client.delete(results, difference, known, ended)


def fail_expired_chord(backend: Any, request: Any) -> None:
    """Let a chord fail whose counters are gone, unless its end is known."""
    body = maybe_signature(request.chord, app=backend.app)
    if body.id and backend.get_state(body.id) in states.READY_STATES:
        return
    told = f"chord {request.group} expired: its header tasks finished over {backend.chord_expires} s apart, so {body.task} will not run"
    logger.error("%s. To allow more time, increase CELERY_PLATFORM_CHORD_EXPIRES", told)
    try:
        # As its name says, it wants one that was raised.
        raise ChordError(told)
    except ChordError as error:
        backend.chord_error_from_stack(body, error)
