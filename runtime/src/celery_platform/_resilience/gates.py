"""Finds the limits that apply to a task name."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import NamedTuple

from celery_platform.settings import Settings

#: Seconds in each unit of a rate.
UNITS = {"s": 1, "m": 60, "h": 3600}


def first_match(name: str, globs: Iterable[str]) -> str | None:
    """Return the first glob that a name matches."""
    return next((glob for glob in globs if fnmatchcase(name, glob)), None)


def interval_of(rate: str) -> float:
    """Return the seconds between two starts at a rate such as `10/m`."""
    count, unit = rate.split("/")
    return UNITS[unit] / int(count)


class Gate(NamedTuple):
    """The patterns of the limits that a task must pass together. A limit that does not apply is None."""

    breaker: str | None = None
    rate: str | None = None
    concurrency: str | None = None

    @classmethod
    def of(cls, name: str, settings: Settings) -> Gate:
        """Return the gate of a task name. Without Redis, Celery enforces the rate limit."""
        rates = settings.rate_limits if settings.redis_store else {}
        return cls(first_match(name, settings.breakers), first_match(name, rates), first_match(name, settings.concurrency_limits))

    def shared(self) -> frozenset[str]:
        """Return a name for each limit whose capacity the tasks use up."""
        return frozenset(f"{kind}:{glob}" for kind, glob in (("rate", self.rate), ("concurrency", self.concurrency)) if glob)

    def competes_with(self, other: Gate) -> bool:
        """Return whether the tasks of both gates need the same capacity."""
        return self == other or bool(self.shared() & other.shared())

    def interval(self, settings: Settings) -> float:
        """Return the seconds between two tokens, or 0 without a rate limit."""
        return interval_of(settings.rate_limits[self.rate]) if self.rate else 0

    def slots(self, settings: Settings) -> int:
        """Return the number of slots of the concurrency limit, or of its bucket (buckets.py)."""
        limits, name = settings.concurrency_limits, str(self.concurrency)
        return int(limits.get(name) or limits[name.rpartition("#")[0]])
