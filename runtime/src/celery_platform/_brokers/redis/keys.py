"""The names of a queue's Redis keys, apart from its lists (priorities.py)."""

from __future__ import annotations

from functools import lru_cache

from celery_platform._brokers.redis.priorities import PRIORITIES, list_key

#: The bytes between the message and its queue in the record of an unacknowledged message: an empty exchange name.
RECORD_ROUTE = b',"",'
#: The sorted set of the groups of set-aside tasks, as `<queue>:<priority>:<task name>`, scored by the time of their creation.
#: Queue names contain no colon, so no queue has one of these keys.
SET_ASIDE_INDEX = "set-aside:index"
#: Identifies the command that may rearrange the queues to set tasks aside.
SET_ASIDE_OWNER = "set-aside:owner"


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


def set_aside_key(group: str) -> str:
    """Return the key of the list that holds a group of set-aside tasks. `group` is a member of SET_ASIDE_INDEX."""
    return f"set-aside:tasks:{group}"
