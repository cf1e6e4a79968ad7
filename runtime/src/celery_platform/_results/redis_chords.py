"""Counts the header tasks of chords in a Redis result backend, in the same way on every version of Celery.

`ChordBackend` replaces `RedisBackend.on_chord_part_return` (celery/backends/redis.py), which has these faults:
- Before 5.7, it counts runs. A header task that runs twice starts the body early, with two of its own results.
- It discards a failed chord, so a replay cannot complete it.
- It loses the body if the process that counts the last task dies.
- It silently ignores a header task that finishes after the counters have expired.

The keys keep Celery's format, so workers without this module can share a chord. Each finished header task restarts their expiry,
`result_chord_expires`. If no task finished before the expiry, it is detected only when one finishes MAX_SEND_TIME after another.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

from celery import states
from celery.app.task import Context
from celery.backends.redis import RedisBackend
from celery.exceptions import ChordError
from celery.result import GroupResult
from kombu.exceptions import OperationalError
from kombu.utils.encoding import bytes_to_str

from celery_platform._brokers.redis.lua import Script
from celery_platform._compat import extensions
from celery_platform._core import patching, task_signals
from celery_platform._results import chords
from celery_platform._results.retries import is_outage

COUNT_PART = Script("count_part")
#: Seconds that publishing a chord may take. Celery stores its size only when the last header task is sent.
MAX_SEND_TIME = 600
#: Lifetime of the time of the first finish, as a multiple of `chord_expires`.
FIRST_FINISH_FACTOR = 12
#: The fewest seconds for which an ended chord ignores repeated runs. It does so for as long as results are kept.
LEAST_DONE_TIME = 300


class _Keys(NamedTuple):
    """The keys of a chord, in the order of lua/count_part.lua."""

    results: Any
    added: Any
    size: Any
    counted: Any
    claim: Any
    failures: Any
    first_finish: Any
    header: Any


def install() -> None:
    """Extend the Redis result backends of this process.

    Raises:
        UnsupportedVersion: if Celery lacks a method that is used here.
    """
    patching.require(RedisBackend, "_unpack_chord_result", "_chord_zset")
    extensions.add("backend", ChordBackend)


class ChordBackend(RedisBackend):
    """Counts each header task once, and keeps a failed chord until a replay completes it."""

    def apply_chord(self, header_result_args: tuple[str, Any], *args: Any, **kwargs: Any) -> Any:
        """Prepare a chord. Raises OperationalError if Redis is unreachable."""
        keys = self._keys_of_chord(header_result_args[0])
        with _requiring_redis(self, "The chord was not sent"):
            # A frozen chord can be sent again. This is also the only use of Redis before the last header task is sent.
            self.ensure(self.client.delete, (keys.claim,))
            return super().apply_chord(header_result_args, *args, **kwargs)

    @task_signals.propagating
    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        """Store the number of header tasks. Raises OperationalError if Redis is unreachable."""
        keys = self._keys_of_chord(group_id)

        def store() -> None:
            lifetime = self._waiting_time or None
            # A group at the end of a header's chain reports its own size under the header's ID.
            if not self.client.set(keys.size, chord_size, ex=lifetime, nx=True) and int(self.client.get(keys.size) or 0) > chord_size:
                return
            with self.client.pipeline() as pipe:
                pipe.set(keys.size, chord_size, ex=lifetime)
                if self._nested_results_time:
                    pipe.expire(keys.header, self._nested_results_time)
                pipe.execute()

        with _requiring_redis(self, "Some of its header tasks may run, but its body will not"):
            self.ensure(store, ())

    def on_chord_part_return(self, request: Context, state: str, result: Any, **_: Any) -> None:
        """Count a finished header task, and end the chord if it was the last. After any error, the call can be repeated."""
        if not (request.group and request.id):
            return
        keys = self._keys_of_chord(request.group)
        part = self.encode([1, request.id, state, self.encode_result(result, state)])
        count = partial(self._count_part, keys, request, part, state in states.PROPAGATE_STATES)
        status, number = count()
        if status == "claimed" and number:
            self._fail_chord(keys, request)
            # A replay may have replaced the failures while this task had the claim.
            status, number = count()
        if status == "waiting":
            return
        if status == "unsized":
            self._abandon_if_lost(keys, request, state, first_finish=number)
            return
        if status == "surplus":
            chords.abandon(self, request, f"chord {request.group} has more results than header tasks")
        else:
            chords.send_body(self, request, partial(self._header_results, keys, request), has_failed=status == "resumed")
        self._close_chord(keys)

    @property
    def _waiting_time(self) -> int:
        """Seconds for which a chord waits for its next header task, or 0 for ever."""
        return int(self.prepare_expires(self.app.conf.get("result_chord_expires"), int) or 0)

    @property
    def _nested_results_time(self) -> int:
        """Seconds for which the results of a nested header are kept, or 0 if their expiry must stay as it is."""
        if not (self._waiting_time and self.expires):
            return 0
        return max(self._waiting_time, int(self.expires))

    def _keys_of_chord(self, group_id: str) -> _Keys:
        suffixes = (".j", ".t", ".s", ".d", ".c", ".f", ".x", "")
        return _Keys(*(self.get_key_for_group(group_id, suffix) for suffix in suffixes))

    def _count_part(self, keys: _Keys, request: Context, part: Any, has_failed: bool) -> tuple[str, int]:
        index = "+inf" if request.group_index is None else request.group_index
        task = (request.id, index, part, int(has_failed), int(bool(self._chord_zset)))
        times = (self._waiting_time, self._nested_results_time, self._waiting_time * FIRST_FINISH_FACTOR, time.time())
        status, number = COUNT_PART.run(self.client, [*keys, self.get_key_for_task(request.id)], *task, *times)
        return bytes_to_str(status), int(number)

    def _header_results(self, keys: _Keys, request: Context) -> list[Any]:
        """Return the results of a finished header. Raises an exception if one of its tasks has failed."""
        nested = GroupResult.restore(request.group, backend=self, app=self.app)
        if nested is not None:
            nested.on_ready()
            return chords.joined(self, nested)
        read = self.client.zrange if self._chord_zset else self.client.lrange
        return [self._unpack_chord_result(part, self.decode) for part in read(keys.results, 0, -1)]

    def _fail_chord(self, keys: _Keys, request: Context) -> None:
        try:
            self._header_results(keys, request)
        except ChordError as error:
            chords.fail(self, request, error)
        except Exception as error:
            if is_outage(self, error):
                raise
            chords.fail(self, request, ChordError(f"Join error: {error!r}"))
        self.client.set(keys.claim, "failed", ex=self._waiting_time or None)

    def _abandon_if_lost(self, keys: _Keys, request: Context, state: str, first_finish: int) -> None:
        """Abandon a chord without a size, unless it is still being sent."""
        is_old = time.time() - first_finish > MAX_SEND_TIME + 1
        body_state = chords.body_state(self, request)
        if body_state == states.SUCCESS:
            return
        if is_old:
            body = chords.body_of(self, request)
            cause = f"its header tasks finished over {self._waiting_time} s apart, so {body.task} will not run"
            chords.abandon(self, request, f"chord {request.group} expired: {cause}")
            self._close_chord(keys)
        elif state == states.SUCCESS and (body_state == states.FAILURE or chords.is_replayed(request)):
            chords.abandon(self, request, f"chord {request.group} no longer has the results of its other header tasks")

    def _close_chord(self, keys: _Keys) -> None:
        with self.client.pipeline() as pipe:
            pipe.delete(keys.results, keys.added, keys.size, keys.counted, keys.failures, keys.first_finish)
            pipe.set(keys.claim, "done", ex=max(LEAST_DONE_TIME, int(self.expires or 0)))
            if self.expires:
                pipe.expire(keys.header, self.expires)
            pipe.execute()


@contextmanager
def _requiring_redis(backend: RedisBackend, consequence: str) -> Iterator[None]:
    try:
        yield
    except backend.connection_errors as error:
        raise OperationalError(f"A chord needs the result backend, which is unavailable. {consequence}: {error}") from error
