"""A worker's report on its recent runs, and the rule that attributes a task's errors to a release.

The report is part of `inspect stats`, which workers of all releases answer without an error.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from celery import Celery

from celery_platform._core.run_records import MALFORMED, Tallies, Tally, number, text

STATS_KEY = "recent_runs"
#: The seconds that `Summary.tasks` and `Summary.latest` cover. They are the windows of CeleryTasksFailing and CeleryMostTasksFail.
WINDOW, SHORT_WINDOW = 600, 300
#: A task needs so many errors to count against a release. At the earlier error rate, they must also be less probable than CHANCE.
MIN_ERRORS, CHANCE = 5, 1e-4


@dataclass(frozen=True)
class Summary:
    """The state of one worker process. Times are in seconds."""

    release: str
    uptime: float
    #: The time since its last run ended; 0 while a task runs within its time limit.
    idle: float
    queues: list[str]
    #: The runs that returned or raised, including the test task.
    completed: int
    #: The runs whose process died, except those of tasks that were failing before this process started.
    lost: int
    tasks: Tallies
    #: All tasks together.
    latest: Tally
    #: Each task's error rate in earlier releases. It is 1 if the task was already failing, or has worked in this release.
    rates: dict[str, float]

    def to_json(self) -> dict[str, Any]:
        """Return JSON data. Task names are not keys, because a reply masks the value of a key such as `reset_password`."""
        tasks = [[name, tally.to_json() | {"durations": {}, "waits": {}}] for name, tally in self.tasks.items()]
        latest = {"succeeded": self.latest.succeeded, "failed": self.latest.failed}
        return vars(self) | {"tasks": tasks, "latest": latest, "rates": [[name, rate] for name, rate in self.rates.items()]}

    @classmethod
    def from_json(cls, given: Any) -> Summary:
        """Validate a reply. Raises one of MALFORMED."""
        return cls(
            text(given["release"]),
            number(given["uptime"]),
            number(given["idle"]),
            [*map(text, given["queues"])],
            int(number(given["completed"])),
            int(number(given["lost"])),
            Tallies.from_json(dict(given["tasks"])),
            Tally.from_json(given["latest"]),
            {text(name): number(rate) for name, rate in given["rates"]},
        )


def ask(app: Celery, workers: Collection[str] | None, timeout: float) -> dict[str, Summary | None]:
    """Return the summary of some or all workers, or None for a worker of an older release. Raises the broker's errors."""
    replies = app.control.inspect(destination=workers and list(workers), timeout=timeout).stats() or {}
    found: dict[str, Summary | None] = dict.fromkeys(replies)
    for worker, stats in replies.items():
        with suppress(*MALFORMED):
            found[worker] = Summary.from_json(stats[STATS_KEY])
    return found


def has_begun_to_fail(tally: Tally) -> bool:
    """Return whether a task's last run, or most of its last runs, ended with an error."""
    return any(tally.tail[-length:].count("e") > length / 2 for length in range(1, len(tally.tail) + 1))


def error_rate(tally: Tally) -> float:
    """Return a cautious estimate of the probability that a task's next run ends with an error, or 1 if the task is failing."""
    if tally.errors >= tally.succeeded or has_begun_to_fail(tally):
        return 1
    return (tally.errors + 1) / (tally.errors + tally.succeeded + 2)


def _is_worse(tally: Tally, rate: float) -> bool:
    return tally.errors > tally.succeeded and tally.tail.count("e") > len(tally.tail) / 2 and 0 < rate <= 0.5


def _is_significant(tally: Tally, rate: float) -> bool:
    errors, successes = tally.errors, tally.succeeded
    # The Chernoff bound on the probability of so many errors. Without it, a task that often fails would stop deploys by chance.
    share = errors / (errors + successes)
    surprise = errors * math.log(share / rate) + (successes * math.log((1 - share) / (1 - rate)) if successes else 0)
    return errors >= MIN_ERRORS and math.exp(-surprise) < CHANCE


def regressions(summaries: Mapping[str, Summary | None], release: str, *, suspected: bool = False) -> Iterator[dict[str, Any]]:
    """Yield the tasks that mostly succeeded before a release, mostly fail with it, and do not fail on workers of other releases.

    With `suspected`, also yield the tasks that have too few runs to exclude chance.
    """
    own = [summary for summary in summaries.values() if summary and summary.release == release]
    others = Tallies.merged(summary.tasks for summary in summaries.values() if summary and summary.release != release)
    for name, tally in Tallies.merged(summary.tasks for summary in own).items():
        rate = max((summary.rates[name] for summary in own if name in summary.rates), default=1)
        if _is_worse(tally, rate) and (suspected or _is_significant(tally, rate)) and not has_begun_to_fail(others.get(name, Tally())):
            yield {"task": name, "release": release, "errors": tally.errors, "runs": tally.errors + tally.succeeded, "error": tally.error}
