"""Reads messages from Redis' hashes in pages that are bounded in bytes. walking.py does the same for lists."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from celery_platform._brokers.redis.lua import Script
from celery_platform._brokers.redis.walking import PAGE
from celery_platform._core.layout import tasks_key, times_key

READ_FIELDS, WALK_INDEX, WALK_SCHEDULED = Script("read_fields"), Script("walk_index"), Script("walk_scheduled")


def values(client: Any, key: str, fields: Sequence[bytes]) -> Iterator[bytes | None]:
    """Yield the value of each field of a hash, or None if it is missing. `key` includes the key prefix."""
    done = 0
    while done < len(fields):
        page = READ_FIELDS.run(client, [key], *fields[done : done + PAGE])
        done += len(page)
        yield from page


def members(client: Any, key: str, hint: bytes) -> Iterator[tuple[bytes, float]]:
    """Yield the members of a sorted set that contain `hint`, the highest score first. A member can occur twice if the set changes."""
    anchor: list[bytes] = []
    while page := WALK_INDEX.run(client, [key], PAGE, hint, *anchor):
        anchor, *found = page
        yield from ((member, float(score)) for member, score in found)


def scheduled_keys(prefix: str, queue: str) -> list[str]:
    """Return the keys of the times and of the messages of a queue's scheduled tasks."""
    return [prefix + times_key(queue), prefix + tasks_key(queue)]


def scheduled_page(client: Any, prefix: str, queue: str, anchor: Sequence[bytes], hint: bytes = b"") -> list[list[bytes]]:
    """Return the tag, the time and the message of the scheduled tasks that follow a tag and its time, the latest first."""
    return list(WALK_SCHEDULED.run(client, scheduled_keys(prefix, queue), PAGE, hint, *anchor))


def scheduled(client: Any, prefix: str, queue: str, hint: bytes = b"") -> Iterator[list[tuple[bytes, float, bytes]]]:
    """Yield pages of a queue's scheduled tasks whose message contains `hint`, latest first. Held tasks come last, with negative times."""
    anchor: list[bytes] = []
    while page := scheduled_page(client, prefix, queue, anchor, hint):
        anchor = page[-1][:2]
        yield [(tag, float(due), message) for tag, due, message in page if message is not None]
