"""DOCSTRING."""

from __future__ import annotations

from functools import lru_cache

from celery_platform._brokers.redis.priorities import PRIORITIES, list_key

#: What separates a message from its queue in a record: an exchange without a name.
RECORD_ROUTE = b',"",'


def times_key(queue: str) -> str:
    """Return the sorted set with the times of a queue's scheduled tasks, by their tags."""
    return f"scheduled:{queue}"


def tasks_key(queue: str) -> str:
    """Return the hash of a queue's scheduled tasks by their tags, each of which begins with an index into DEFAULT_STEPS."""
    return f"scheduled-tasks:{queue}"


def wake_key(queue: str) -> str:
    """Return the sorted set whose one member wakes a worker; as a set, it does not grow while nobody waits."""
    return f"wake-up:{queue}"


@lru_cache(maxsize=1024)
def claim_keys(prefix: str, queue: str, separator: str) -> tuple[str, ...]:
    """Return a queue's keys in the order of lua/claim.lua."""
    lists = (list_key(queue, priority, separator) for priority in PRIORITIES)
    return tuple(prefix + key for key in (times_key(queue), tasks_key(queue), wake_key(queue), *lists))
