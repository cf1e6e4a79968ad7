"""Leases on the messages that a worker has taken from Redis.

A worker renews the leases of what it holds, in a thread of its own, since the loop that consumes may be busy with a task. Once it is
gone, its messages are given back when their leases end, by whichever worker sees that first.

A task that still runs when its worker loses the broker stays its worker's: its lease is renewed as soon as the broker is back, and what
has ended meanwhile is acknowledged. If the broker was away for so long that leases ended, nothing is given back for a while, so that all
who live can renew theirs before.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from functools import cached_property
from typing import Any

from redis import exceptions

from celery_platform._brokers.errors import is_transient_write_error
from celery_platform._brokers.redis.lua import RENEW

logger = logging.getLogger("celery_platform.leases")


#: Seconds between two looks for leases that have ended.
CHECK_INTERVAL = 2
#: How often a lease is renewed before it would end.
RENEWALS = 3
#: Leases that are renewed at once, while Redis serves nobody else; it takes about a millisecond for a thousand.
RENEW_BATCH = 1000
#: Messages that are given back at once.
REQUEUE_BATCH = 100
#: Seconds that a worker has to give back what it found, until another one does.
REQUEUE_TIMEOUT = 5
#: Seconds until it is told again that Redis refuses something.
LOG_INTERVAL = 60
#: Errors of a Redis that is away, or does not answer.
UNAVAILABLE_ERRORS = (exceptions.ConnectionError, exceptions.TimeoutError, OSError)


class Leases:
    """What a channel holds."""

    def __init__(self, channel: Any) -> None:
        self.channel = channel
        #: Tags of the messages that it holds.
        self.held: set[str] = set()
        #: Those that are done with, of which Redis could not be told.
        self.settled: set[str] = set()
        #: Those that are to go back into their queues, which Redis could not be told either, and whether their tasks had started.
        self.returned: dict[str, bool] = {}
        self._renewed = -math.inf
        #: When Redis last took a renewal, and since when it has done so without a longer pause.
        self._answered = self._steady_since = -math.inf
        self._told = -math.inf
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None

    @cached_property
    def client(self) -> Any:
        """A client with connections of its own, which still works when the channel is closed."""
        channel = self.channel
        managers = vars(channel).get("_sentinel_manager")
        pool = channel._get_pool()
        # The channel closes the one that it made last.
        channel._sentinel_manager = managers
        provider = pool.connection_kwargs.get("credential_provider")
        return channel.Client(connection_pool=pool, **({"credential_provider": provider} if provider else {}))

    def start(self) -> None:
        """See that the leases of what is held are renewed, and that what others held who are gone is given back."""
        _ = self.client
        with self._lock:
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="leases", daemon=True)
                self._thread.start()

    def track(self, tag: str) -> None:
        """Note a message as held, unless its lease ended before this process read it, and another one has it now."""
        if time.monotonic() - self.channel.claimed_at < self.channel.lease or self._is_recorded(tag):
            self.held.add(tag)
        self.start()

    def holds(self, tag: str) -> bool:
        """Tell whether a message is still this worker's, and was not given to another one meanwhile, as far as Redis can be asked."""
        return (tag in self.held and time.monotonic() - self._renewed < self.channel.lease) or self._is_recorded(tag)

    def _is_recorded(self, tag: str) -> bool:
        try:
            return self.client.hget(self.channel.unacked_key, tag) is not None
        except UNAVAILABLE_ERRORS:
            return True

    def settle(self, *tags: str) -> None:
        """Delete the records of messages; while Redis is away or takes no writes, do so later, where kombu ends the worker.

        kombu uses a transaction, which Redis refuses while its memory is full. Without one, the hash comes first: an entry
        of the index alone is removed by the next look for leases that have ended.

        Raises:
            redis.ResponseError: if Redis refuses it for good.
        """
        self.settled.update(tags)
        if not self.settled:
            return
        tags = tuple(self.settled)
        try:
            with self.client.pipeline(transaction=False) as pipe:
                replies = (
                    pipe.hdel(self.channel.unacked_key, *tags).zrem(self.channel.unacked_index_key, *tags).execute(raise_on_error=False)
                )
        except UNAVAILABLE_ERRORS as error:
            logger.debug("Postponed acknowledging %d messages: %s", len(tags), error)
            self.start()
            return
        for reply in replies:
            if isinstance(reply, exceptions.ResponseError):
                if not is_transient_write_error(reply):
                    self.settled.difference_update(tags)
                    raise reply
                self.start()
                return
        self.settled.difference_update(tags)
        self.held.difference_update(tags)

    def requeue(self, tags: dict[str, bool]) -> None:
        """Put messages back into their queues, with whether their tasks had started; while Redis is away, do so later."""
        self.held.difference_update(tags)
        self.returned.update(tags)
        for tag, started in tuple(self.returned.items()):
            try:
                self.channel.qos.restore_by_tag(tag, self.client, started=started)
            except UNAVAILABLE_ERRORS as error:
                logger.debug("Postponed requeuing %d messages: %s", len(self.returned), error)
                self.start()
                return
            self.returned.pop(tag, None)

    def _run(self) -> None:
        while True:
            with self._lock:
                if not (self.held or self.settled or self.returned or (self.channel.active_queues and not self.channel.closed)):
                    self._thread = None
                    self.client.connection_pool.disconnect()
                    return
            try:
                self.renew()
            except UNAVAILABLE_ERRORS as error:
                # Who consumes tells it.
                logger.debug("Cannot renew leases: %s", error)
            except Exception as error:
                if time.monotonic() - self._told > LOG_INTERVAL:
                    self._told = time.monotonic()
                    logger.error("Cannot renew leases or requeue the tasks of lost workers: %s: %s", type(error).__name__, error)
            time.sleep(min(CHECK_INTERVAL, self.channel.lease / RENEWALS))

    def renew(self) -> None:
        """Renew the leases that are due, and give back what others held whose leases have ended.

        Raises:
            redis.RedisError: if Redis does not answer, or refuses it.
        """
        channel, now = self.channel, time.monotonic()
        pause = channel.lease / RENEWALS
        if now - self._answered > pause + CHECK_INTERVAL:
            self._steady_since = now
        self.settle()
        self.requeue({})
        due = now - self._renewed >= pause
        tags = tuple(self.held) if due else ()
        keys = [channel.global_keyprefix + key for key in (channel.unacked_index_key, channel.unacked_key)]
        for start in range(0, len(tags), RENEW_BATCH):
            part = tags[start : start + RENEW_BATCH]
            lost = RENEW.run(self.client, keys, channel.visibility_timeout, channel.lease, 0, 0, *part)
            # `holds` must not take them for held because the others were renewed.
            self.held.difference_update(tag.decode() for tag in lost)
        if due:
            self._renewed = now
        most = REQUEUE_BATCH if now - self._steady_since >= pause and not channel.closed else 0
        ended = RENEW.run(self.client, keys, channel.visibility_timeout, channel.lease, REQUEUE_TIMEOUT, most)
        self._answered = time.monotonic()
        for tag, record in zip(ended[::2], ended[1::2], strict=True):
            channel.qos.requeue(tag.decode(), record, self.client)
