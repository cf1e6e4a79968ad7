"""Task concurrency limits that all workers share.

A task takes a slot in Redis (slot_store.py) before it runs, and releases it afterwards. Meanwhile it locks a file (slot_files.py), which
makes the worker's keeper process renew the slot (slot_keeper.py). A task never runs without a slot.
"""

from __future__ import annotations

import logging
import math
import random
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from celery.exceptions import SoftTimeLimitExceeded

from celery_platform._resilience.shared_state import RECOVERY
from celery_platform._resilience.slot_files import SlotDirectory
from celery_platform._resilience.slot_store import Attempt, Holder, SlotStore
from celery_platform.exceptions import SlotsUnavailable, TaskDeferred
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.concurrency")

#: The longest delay of a waiting task, in seconds.
MAX_DELAY = 3600


def backoff(previous: float, least: int, most: int) -> int:
    """Return the whole seconds of a delay: twice the previous delay within the bounds, shortened by up to 50 % of jitter."""
    return max(1, math.ceil(min(most, max(least, 2 * previous)) * random.uniform(0.5, 1)))  # noqa: S311


class ConcurrencyLimits:
    """The concurrency limits of a worker. Redis schedules the attempts of waiting tasks up to `horizon` seconds ahead."""

    def __init__(self, settings: Settings, directory: SlotDirectory, horizon: int) -> None:
        self._store, self._directory, self._sizes = SlotStore(settings), directory, settings.concurrency_limits
        self._horizon = max(1, horizon)
        self._max_delay = min(MAX_DELAY, settings.longest_wait // 2) if settings.redis_transport == "kombu" else MAX_DELAY
        self._suspended_until = 0.0

    @contextmanager
    def slot(self, limit: str, holder: Holder, previous_delay: float = 0) -> Iterator[None]:
        """Hold a slot until the block ends. `previous_delay` is the number of seconds of the task's latest deferral.

        Raises:
            TaskDeferred: if no slot is free, or if none can be taken. In the second case, its cause is SlotsUnavailable.
        """
        with ExitStack() as stack:
            try:
                attempt = self._take(limit, holder, stack)
            except SlotsUnavailable as error:
                countdown = backoff(previous_delay, RECOVERY, self._horizon)
                raise TaskDeferred(countdown, f"the concurrency limit for {limit} cannot be checked") from error
            if not attempt.taken:
                countdown = attempt.countdown or backoff(previous_delay, self._horizon, self._max_delay)
                raise TaskDeferred(countdown, f"the concurrency limit for {limit} is {self._sizes[limit]}")
            started = time.monotonic()
            try:
                yield
            finally:
                # Unlock first, so that the keeper releases the slot if this fails.
                stack.close()
                with suppress(SlotsUnavailable, SoftTimeLimitExceeded):
                    self._store.release(limit, [holder.encode()], time.monotonic() - started)

    def _take(self, limit: str, holder: Holder, stack: ExitStack) -> Attempt:
        """Try to take a slot. After an error, skip Redis for a while, so that not every task waits for the timeout."""
        if time.monotonic() < self._suspended_until:
            raise SlotsUnavailable("a recent attempt has failed")
        try:
            if not self._directory.has_keeper():
                raise SlotsUnavailable("this worker's slot keeper is not running")
            claim = stack.enter_context(self._directory.claim(limit, holder))
            attempt = self._store.take(limit, holder.encode(), self._horizon)
            (claim.publish if attempt.taken else claim.discard)()
        except (SlotsUnavailable, OSError, SoftTimeLimitExceeded) as error:
            if not self._suspended_until:
                logger.warning("Tasks with a concurrency limit are deferred, because no slot can be taken: %s", error)
            self._suspended_until = time.monotonic() + RECOVERY
            raise SlotsUnavailable(str(error)) from error
        if self._suspended_until:
            self._suspended_until = 0.0
            logger.info("Concurrency limits can be checked again")
        for lost in attempt.evicted:
            logger.warning("Freed the slot of task %r in the limit for %s: worker %r did not renew it", lost.id, limit, lost.worker)
        return attempt
