"""Reads messages from Redis' hashes in pages that are bounded in bytes. walking.py does the same for lists."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from celery_platform._brokers.redis.lua import Script
from celery_platform._brokers.redis.walking import PAGE
from celery_platform._core.layout import tasks_key, times_key

READ_FIELDS, WALK_SCHEDULED = Script("read_fields"), Script("walk_scheduled")


def values(client: Any, key: str, fields: Sequence[bytes]) -> Iterator[bytes | None]:
    """Yield the value of each field of a hash, or None if it is missing. `key` includes the key prefix."""
    done = 0
    while done < len(fields):
        page = READ_FIELDS.run(client, [key], *fields[done : done + PAGE])
        done += len(page)
        yield from page


def scheduled_keys(prefix: str, queue: str) -> list[str]:
    """Return the keys of the times and of the messages of a queue's scheduled tasks."""
    return [prefix + times_key(queue), prefix + tasks_key(queue)]


def scheduled_page(client: Any, prefix: str, queue: str, anchor: Sequence[bytes]) -> list[list[bytes]]:
    """Return the tag, the time and the message of the scheduled tasks that follow a tag and its time, the latest first."""
    return list(WALK_SCHEDULED.run(client, scheduled_keys(prefix, queue), PAGE, *anchor))


def scheduled(client: Any, prefix: str, queue: str) -> Iterator[list[tuple[bytes, float, bytes]]]:
    """Yield a queue's scheduled tasks in pages, the latest first. Held tasks come last, with negative times."""
    anchor: list[bytes] = []
    while page := scheduled_page(client, prefix, queue, anchor):
        anchor = page[-1][:2]
        yield [(tag, float(due), message) for tag, due, message in page if message is not None]
