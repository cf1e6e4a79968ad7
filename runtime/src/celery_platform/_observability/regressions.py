"""The rules that attribute a task's errors, or its blocked runs, to a release. docs/explanation/deploys.md summarizes them.

The runs of a release add up over all hosts and its whole life, and a message's retries count once. The runs of releases that were rolled
back belong to no baseline.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Any

from celery_platform._core.run_records import OTHERS, Tally, bucket
from celery_platform._observability.run_history import Standing, has_begun_to_fail
from celery_platform._observability.run_summary import Summary

#: The number by which a task's successes must once have exceeded its errors to show that it works in a release.
PROOF = 10
#: A task needs so many failed messages to count against a release. At the earlier error rate, they must be less probable than CHANCE.
MIN_ERRORS, CHANCE = 5, 1e-4
#: Errors that are too few to count against a release are still reported if they are less probable than this.
SUSPICION = 0.05
#: Seconds within which all earlier runs must have ended for a task to count as short.
SHORT_RUN = 60
#: A short task's run is blocked after this multiple of its longest earlier run, and at least after so many seconds.
BLOCKED_FACTOR, BLOCKED_AFTER = 5, 20
#: Seconds for which a deploy waits for further runs after a first error, and at most for a run that may be blocked.
ERROR_PATIENCE, BLOCKED_PATIENCE = 15, 60


class _Comparison:
    """The runs of one task in one release, on all hosts."""

    def __init__(self, name: str, release: str, summaries: list[Summary]) -> None:
        self._name, self._release, self._summaries = name, release, summaries
        self._workers = [summary for summary in summaries if summary.release == release and name in summary.life]
        standings = [(worker, self._standing(worker)) for worker in self._workers]
        self._working = [worker for worker, standing in standings if standing is Standing.WORKING]
        #: Successes do not disprove blocking, because a blocked run may succeed in the end.
        self._has_worked = [worker for worker, standing in standings if standing in (Standing.WORKING, Standing.PROVEN)]
        self._tally, self._running = Tally(), list[float]()
        for worker, standing in standings:
            if standing is not Standing.FAILING:
                self._tally.add(worker.life[name].tally)
                self._running += worker.life[name].running
        previous = {worker.previous for worker in self._has_worked}
        #: The workers that still run the release with which this one is compared.
        self._controls = [summary for summary in summaries if summary.release in previous]
        self._has_left = [worker for worker in self._workers if worker.previous in previous]

    def _standing(self, worker: Summary) -> Standing:
        own = worker.life[self._name].baseline
        # A host that left the same release later has seen more of it, such as an outage that began during the deploy.
        others = (one.life[self._name].baseline for one in self._workers if one.previous == worker.previous)
        if any(other.standing is Standing.FAILING and other.last > own.last for other in others):
            return Standing.FAILING
        if own.standing is Standing.WORKING and sum(one.life[self._name].tally.lead for one in self._workers) >= PROOF:
            return Standing.PROVEN
        return own.standing

    def _mostly_fails(self) -> bool:
        tally = self._tally
        return bool(self._working) and tally.failed_messages > tally.succeeded and tally.tail.count("e") > len(tally.tail) / 2

    def _exceeds_chance(self, min_errors: int, chance: float) -> bool:
        errors, successes = self._tally.failed_messages, self._tally.succeeded
        rate = max(worker.life[self._name].baseline.error_rate for worker in self._working)
        if errors < min_errors or not 0 < rate <= 0.5:
            return False
        # The Chernoff bound on the probability of so many errors. Without it, a task that often fails would stop deploys by chance.
        share = errors / (errors + successes)
        surprise = errors * math.log(share / rate) + (successes * math.log((1 - share) / (1 - rate)) if successes else 0)
        return math.exp(-surprise) < chance

    def _fails_in_previous_release(self) -> bool:
        tally = Tally()
        for control in self._controls:
            tally.add(control.tasks.get(self._name, Tally()))
        return has_begun_to_fail(tally)

    def _longest_earlier_run(self) -> float:
        """Return its seconds, or 0 unless the task had many runs and all were short.

        Unfinished runs count too, so a server that also blocks the previous release raises the limit.
        """
        if not any(worker.life[self._name].baseline.longest for worker in self._has_worked):
            return 0
        times = [worker.life[self._name].baseline.longest for worker in self._has_left]
        times += [control.life[self._name].tally.longest for control in self._controls if self._name in control.life]
        return max(times) if max(times) <= SHORT_RUN else 0

    def _limit(self) -> float:
        return max(BLOCKED_AFTER, BLOCKED_FACTOR * self._longest_earlier_run())

    def _ended_in_time(self) -> int:
        last_bucket = bucket(self._limit())
        return sum(count for index, count in self._tally.durations.items() if index <= last_bucket)

    def regression(self, min_errors: int = MIN_ERRORS, chance: float = CHANCE) -> dict[str, Any] | None:
        """Return how the release has broken the task, if it has. The hosts' checks of 0.7.0 need `errors`, `runs` and `error`."""
        tally, found = self._tally, {"task": self._name, "release": self._release}
        if self._mostly_fails() and self._exceeds_chance(min_errors, chance) and not self._fails_in_previous_release():
            return found | {"errors": tally.errors, "runs": tally.errors + tally.succeeded, "error": tally.error}
        if self._running and (longest := self._longest_earlier_run()):
            limit, in_time = self._limit(), self._ended_in_time()
            late = tally.durations.total() - in_time + sum(age > limit for age in self._running)
            if in_time < min(late, PROOF):
                blocked = {"after": round(limit), "longest": round(longest, 3)}
                return found | {"errors": late, "runs": late + in_time, "error": "a blocked run", "blocked": blocked}
        return None

    def patience(self) -> float:
        """Return the seconds for which further runs may turn a suspicion into a regression."""
        longest, limit, in_time = self._longest_earlier_run(), self._limit(), self._ended_in_time()
        is_slow = bool(self._running) and in_time < PROOF and (not in_time or max(self._running) > longest + 1)
        if is_slow and longest and limit <= BLOCKED_PATIENCE:
            # A worker learns of a run's start a little later.
            return limit + 5
        return ERROR_PATIENCE if self._mostly_fails() else 0


def _comparisons(summaries: Mapping[str, Summary | None], release: str) -> Iterator[_Comparison]:
    known = [summary for summary in summaries.values() if summary]
    for name in sorted({name for summary in known if summary.release == release for name in summary.life} - {OTHERS}):
        yield _Comparison(name, release, known)


def regressions(summaries: Mapping[str, Summary | None], release: str) -> list[dict[str, Any]]:
    """Return the tasks that worked before a release, and mostly fail or block with it."""
    return [found for comparison in _comparisons(summaries, release) if (found := comparison.regression())]


def suspects(summaries: Mapping[str, Summary | None], release: str) -> list[dict[str, Any]]:
    """Return the regressions, and the tasks that look broken but have had too few runs to count against the release."""
    return [found for comparison in _comparisons(summaries, release) if (found := comparison.regression(1, SUSPICION))]


def patience(summaries: Mapping[str, Summary | None], release: str) -> float:
    """Return the seconds for which a deploy should keep comparing, because a task's first runs look broken. 0 if none does."""
    return max((comparison.patience() for comparison in _comparisons(summaries, release)), default=0)
