"""The names of a queue's Redis keys, apart from its lists (priorities.py)."""

from __future__ import annotations

from functools import lru_cache

from celery_platform._brokers.redis.priorities import PRIORITIES, list_key

#: The bytes between the message and its queue in the record of an unacknowledged message: an empty exchange name.
RECORD_ROUTE = b',"",'


def times_key(queue: str) -> str:
    """Return the key of the sorted set that holds the due times of a queue's scheduled tasks, by tag."""
    return f"scheduled:{queue}"


def tasks_key(queue: str) -> str:
    """Return the key of the hash that holds a queue's scheduled tasks, by tag. A tag begins with an index into DEFAULT_STEPS."""
    return f"scheduled-tasks:{queue}"


def wake_key(queue: str) -> str:
    """Return the key of the sorted set whose only member wakes a worker. Unlike a list, it does not grow while no worker waits."""
    return f"wake-up:{queue}"


@lru_cache(maxsize=1024)
def claim_keys(prefix: str, queue: str, separator: str) -> tuple[str, ...]:
    """Return a queue's keys in the order of lua/claim.lua."""
    lists = (list_key(queue, priority, separator) for priority in PRIORITIES)
    return tuple(prefix + key for key in (times_key(queue), tasks_key(queue), wake_key(queue), *lists))
