"""Chords whose parts end far apart: what they need is kept as long as they wait, and one that is dropped is told.

What a chord counts by is kept apart from results (`result_chord_expires`, the setting `chord_expires`; each part that ends
begins the time anew). Owns a patch of `RedisBackend.on_chord_part_return` (celery/backends/redis.py, 5.7.0), in which
- the results of the parts of a nested chord, which its body is made of, are not kept as long as its counters,
- what a chord leaves that failed, or is done with, is kept as long as if it still waited,
- a part that ends while Redis is away fails, though its result is stored,
- a part that ends when the counters are gone is silently ignored.
The last is told as other failures of chords are: to the body's result and errbacks, and to the log. Of a chord in which no
part ended in time, only parts that end SENDING seconds after another can tell. Can go when Celery does all that.

Celery before 5.7 keeps counters as long as results. There `set_chord_size`, which senders call, is patched as well: both keep
them for at least `chord_expires`, and a chord that is dropped after that is not told.
"""

from __future__ import annotations

import functools
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from celery import Celery, maybe_signature, states
from celery.backends.redis import RedisBackend
from celery.exceptions import ChordError

from celery_platform.failover import Demoted
from celery_platform.leases import passes
from celery_platform.settings import Settings

logger = logging.getLogger(__name__)

#: Seconds for which a chord may still be on its way: Celery sets its size only when its last part is sent.
SENDING = 600
#: Times `chord_expires` for which it is known that a part of a chord has ended.
REMEMBERED = 12
#: Tries to count a part, before the last one; half a minute in all, as for a result.
COUNTS = 4


def install(app: Celery, settings: Settings) -> None:
    """Guard the chords of this process; those of other result backends than Redis are left as they are."""
    has_expires = hasattr(RedisBackend, "chord_expires")
    part_return, set_size = RedisBackend.on_chord_part_return, RedisBackend.set_chord_size
    # Every application of a process calls this, and nested wrappers would multiply the retries.
    if hasattr(part_return, "guards_chords"):
        return

    @functools.wraps(part_return)
    def on_chord_part_return(backend: Any, request: Any, *arguments: Any, **options: Any) -> Any:
        returned = count_part(part_return, backend, request, *arguments, **options)
        if request.group and request.id:
            with _surviving(request.group):
                look_after(backend, request) if has_expires else keep_counters(backend, request.group)
        return returned

    @functools.wraps(set_size)
    def set_chord_size(backend: Any, group_id: str, chord_size: int) -> None:
        set_size(backend, group_id, chord_size)
        with _surviving(group_id):
            keep_counters(backend, group_id)

    vars(on_chord_part_return)["guards_chords"] = True
    RedisBackend.on_chord_part_return = on_chord_part_return
    if not has_expires:
        RedisBackend.set_chord_size = set_chord_size


@contextmanager
def _surviving(group: str) -> Iterator[None]:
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
    for _ in range(COUNTS):
        try:
            return part_return(backend, request, *arguments, **options)
        except Exception as error:
            # Before 5.7, an unordered chord counts a part each time, so only a write that Redis refused can be repeated.
            repeatable = backend._chord_zset or hasattr(backend, "chord_expires") or isinstance(error, Demoted) or passes(error)
            if not (repeatable and backend.always_retry and backend.exception_safe_to_retry(error)):
                raise
            logger.warning("Cannot record a finished header task of chord %s. Retrying in %d s: %s", request.group, claim + 1, error)
            time.sleep(claim + 1)
    return part_return(backend, request, *arguments, **options)


def keep_counters(backend: Any, group: str) -> None:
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


def look_after(backend: Any, request: Any) -> None:
    """Keep what a chord needs once one of its parts has ended, let go what it no longer needs, and tell if it is dropped.

    Raises:
        redis.exceptions.RedisError: if Redis is away.
    """
    whole = backend.get_key_for_group(request.group)
    results, difference, size, known, claim, ended = (backend.get_key_for_group(request.group, f".{key}") for key in "jtsdcx")
    now, kept = time.time(), backend.chord_expires or 0
    with backend.client.pipeline() as pipe:
        pipe.get(claim).exists(size).exists(whole).set(ended, now, nx=True, ex=kept * REMEMBERED or None).get(ended)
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
    elif not claimed and now - float(first) > SENDING:
        drop(backend, request)
        backend.client.delete(results, difference, known, ended)


def drop(backend: Any, request: Any) -> None:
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
