"""Rate limits of tasks, which all workers share."""

from __future__ import annotations

import math
import random

from celery_platform._brokers.redis.lua import TAKE_TURN
from celery_platform._resilience.shared_state import SharedState
from celery_platform.exceptions import TaskDeferred

#: Seconds by which tasks may run ahead of their rate: they come back up to a second late, in whole seconds.
SLACK = 1
#: Seconds of the units of a rate.
UNITS = {"s": 1, "m": 60, "h": 3600}


class RateLimit:
    """The rate limit of a glob: so many runs in each unit of time, evenly spread, by all workers together.

    In any span of t seconds no more than 1 + (t + SLACK) * rate runs begin. Who comes when there is none left gets the
    next free turn, and newcomers stand behind: so all run, about in the order in which they came.
    """

    def __init__(self, store: SharedState, glob: str, rate: str, horizon: int) -> None:
        count, unit = rate.split("/")
        self._store, self._glob, self._rate, self._horizon = store, glob, rate, horizon
        self._interval = UNITS[unit] / int(count)

    def take(self, had_turn: bool) -> None:
        """Take one run.

        Raises:
            PutOff: if there is none left now.
        """
        keys = [f"rate-limit:{self._glob}:due", f"rate-limit:{self._glob}:last"]
        answer = self._store.run(TAKE_TURN, keys, self._interval, SLACK, self._horizon, int(had_turn))
        if not answer:
            return
        now, *turn = (float(text) for text in answer)
        reason = f"the rate limit for {self._glob} is {self._rate}"
        if turn:
            raise TaskDeferred(max(1, math.ceil(turn[0] - now)), reason, turn=turn[0])
        # The line is full.
        raise TaskDeferred(max(1, math.ceil(self._horizon * random.uniform(0.5, 1))), reason)  # noqa: S311
