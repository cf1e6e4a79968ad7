"""Task rate limits that all workers share."""

from __future__ import annotations

import math
import random

from celery_platform._brokers.redis.lua import TAKE_TURN
from celery_platform._resilience.shared_state import SharedState
from celery_platform.exceptions import TaskDeferred

#: Seconds by which tasks may run ahead of their rate. Delays are in whole seconds, so a deferred task returns up to a second late.
SLACK = 1
#: Seconds in each unit of a rate.
UNITS = {"s": 1, "m": 60, "h": 3600}


class RateLimit:
    """The rate limit for the tasks that match a pattern. Runs are spread evenly and counted across all workers.

    At most 1 + (t + SLACK) * rate runs start in any period of t seconds. A task that exceeds the limit reserves the next free slot, and
    later tasks queue behind it. All tasks therefore run, in roughly the order of their arrival.
    """

    def __init__(self, store: SharedState, glob: str, rate: str, horizon: int) -> None:
        count, unit = rate.split("/")
        self._store, self._glob, self._rate, self._horizon = store, glob, rate, horizon
        self._interval = UNITS[unit] / int(count)

    def take(self, had_turn: bool) -> None:
        """Count one run against the limit. `had_turn` means that the task has already waited for a reserved slot.

        Raises:
            TaskDeferred: if the task may not run yet.
        """
        keys = [f"rate-limit:{self._glob}:due", f"rate-limit:{self._glob}:last"]
        reply = self._store.run(TAKE_TURN, keys, self._interval, SLACK, self._horizon, int(had_turn))
        if not reply:
            return
        now, *turn = (float(text) for text in reply)
        reason = f"the rate limit for {self._glob} is {self._rate}"
        if turn:
            raise TaskDeferred(max(1, math.ceil(turn[0] - now)), reason, turn=turn[0])
        # All slots within the horizon are reserved.
        raise TaskDeferred(max(1, math.ceil(self._horizon * random.uniform(0.5, 1))), reason)  # noqa: S311
