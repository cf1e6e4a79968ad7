"""Stores set-aside tasks in Redis: unchanged messages, in one list for each queue, priority and task name.

The lists neither expire nor have a size limit. Tasks move between a queue and a list atomically, and also while Redis' memory is full.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from celery_platform._brokers.redis.lua import Script
from celery_platform._core.layout import SET_ASIDE_INDEX, list_key, set_aside_key, set_aside_member, set_aside_queue, wake_key

if TYPE_CHECKING:
    from redis import Redis

TAKE_SET_ASIDE = Script("take_set_aside")

#: Maximum number of tasks that one script replays or deletes.
BATCH = 250
MEMBER = re.compile(r"([^:]+):([0-9]):(.+)", re.DOTALL)


class Group(NamedTuple):
    """The set-aside tasks that have the same name and came from the same list of a queue."""

    queue: str
    priority: int
    task: str

    @property
    def member(self) -> str:
        """The group's member in the index."""
        return set_aside_member(self.queue, self.priority, self.task)


class StoredGroup(NamedTuple):
    """A group with its number of tasks, and the Unix time at which the first was set aside."""

    group: Group
    size: int
    since: float


class SetAsideStore:
    """An application's set-aside tasks. Methods raise redis.RedisError if Redis is unavailable or refuses a command.

    Args:
        client: A client that does not add a key prefix.
        prefix: The application's key prefix.
    """

    def __init__(self, client: Redis, prefix: str) -> None:
        self.client: Any = client
        self.prefix = prefix
        self.index_key = prefix + SET_ASIDE_INDEX

    def key(self, group: Group) -> str:
        """Return the key of a group's list, including the key prefix."""
        return self.prefix + set_aside_key(group.member)

    def groups(self) -> list[StoredGroup]:
        """Return the groups that hold tasks, oldest first. The monitoring user may call this."""
        index = self.client.zrange(self.index_key, 0, -1, withscores=True)
        members = [(MEMBER.fullmatch(member.decode(errors="replace")), since) for member, since in index]
        times = {Group(set_aside_queue(found[0]), int(found[2]), found[3]): since for found, since in members if found}
        with self.client.pipeline(transaction=False) as pipe:
            for group in times:
                pipe.llen(self.key(group))
            return [StoredGroup(group, size, times[group]) for group, size in zip(times, pipe.execute(), strict=True) if size]

    def counts(self) -> Counter[str]:
        """Return the number of tasks by name."""
        counts: Counter[str] = Counter()
        for group, size, _ in self.groups():
            counts[group.task] += size
        return counts

    def replay(self, stored: StoredGroup) -> Iterator[int]:
        """Append a group's tasks to their queue, and yield the size of each batch."""
        queue, priority, _ = stored.group
        return self._take(stored, self.prefix + list_key(queue, priority), self.prefix + wake_key(queue))

    def delete(self, stored: StoredGroup) -> Iterator[int]:
        """Delete a group's tasks, and yield the size of each batch. Deleting a long list at once would block Redis."""
        return self._take(stored)

    def _take(self, stored: StoredGroup, *destination: str) -> Iterator[int]:
        keys, remaining = [self.index_key, self.key(stored.group), *destination], stored.size
        while remaining and (taken := TAKE_SET_ASIDE.run(self.client, keys, stored.group.member, min(remaining, BATCH), remaining)):
            remaining -= taken
            yield taken

    def move_to(self, other: SetAsideStore, replicas: int, timeout: float) -> int:
        """Move all tasks to the store of another Redis, and return their number. An interruption may duplicate one task.

        Raises:
            LookupError: if fewer than `replicas` replicas of the other Redis confirm a task within `timeout` seconds.
        """
        moved = 0
        for group, _, since in self.groups():
            while messages := self.client.lrange(self.key(group), -1, -1):
                other.client.pipeline().zadd(other.index_key, {group.member: since}, nx=True).lpush(other.key(group), *messages).execute()
                if replicas and other.client.wait(replicas, round(timeout * 1000)) < replicas:
                    other.client.lrem(other.key(group), 1, *messages)
                    raise LookupError("Too few replicas of the current broker confirmed a set-aside task. Run the command again.")
                moved += self.client.lrem(self.key(group), -1, *messages)
            TAKE_SET_ASIDE.run(self.client, [self.index_key, self.key(group)], group.member, 0)
        return moved
