"""The keys without tasks that a restore copies, and the writes that copy them."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from datetime import UTC, datetime
from itertools import compress, islice

from ..formats import layout
from .batches import MOST_REPLIES, Command, Write, read_all
from .client import Client
from .contents import OWN_PREFIX, application_of, parsed, prefix_of

RESULTS, CHORDS, REVOKES, PAUSES, SCHEDULES = "results", "chords", "revokes", "pauses", "schedules"
#: The keys that are never copied, and the keys that the applications have written for their own purposes, such as sessions.
TRANSIENT, APPLICATION_KEYS = "transient", "application_keys"
#: RedBeat's keys: the start of each entry's, the due times by entry, and the names of the entries from `beat_schedule`.
ENTRY, DUE_TIMES, STATIC_NAMES = b"redbeat:", b"redbeat::schedule", b"redbeat::statics"
#: The suffixes of a chord's counters, and those of its size and of the claim to end it (celery_platform/_results/redis_chords.py).
COUNTER, SIZE, CLAIM = re.compile(rb"[.][a-z]\Z"), b".s", b".c"
#: The first pattern that matches the start of a name gives its kind. Celery 5.4 puts an underscore before the key of a result.
CELERY_KINDS = {
    RESULTS: f"_?{layout.TASK_RESULT}",
    CHORDS: f"_?{layout.GROUP_RESULT}",
    SCHEDULES: f"{DUE_TIMES.decode()}$",
    # Running services write these again. Indexes and RedBeat's entries are copied with the data that they belong to.
    TRANSIENT: f"{ENTRY.decode()}|_kombu[.]|celeryev[.]|.*[.]pidbox|unacked(_index|_mutex)?$|{layout.DEAD_LETTER_INDEX}",
}
#: The patterns for the keys of the runtime package. Under another prefix, such as a cache user's, these words are not reserved.
RUNTIME_KINDS = {
    CHORDS: "migration:",
    REVOKES: "revoked:",
    PAUSES: layout.PAUSE_PREFIX,
    TRANSIENT: f"({'|'.join(layout.RESERVED_WORDS)}):",
}
CELERY_PATTERN, RUNTIME_PATTERN = (
    re.compile("|".join(f"(?P<{kind}>{pattern})" for kind, pattern in kinds.items()).encode()) for kinds in (CELERY_KINDS, RUNTIME_KINDS)
)
#: Restores a key only if it is missing. A plain RESTORE would fail the transaction if the application has just written the key. The
#: arguments are the expiry time and the dump.
RESTORE_IF_MISSING = "if redis.call('EXISTS', KEYS[1]) == 0 then redis.call('RESTORE', KEYS[1], ARGV[1], ARGV[2], 'ABSTTL') end"


def kind_of(key: bytes, applications: Collection[str] = ()) -> str:
    """Return the kind of a key. `applications` are the names under which the runtime package writes; if empty, it may use any."""
    if key.startswith(OWN_PREFIX):
        return TRANSIENT
    name = key.removeprefix(prefix_of(key))
    match = CELERY_PATTERN.match(name)
    if not match and (not applications or application_of(key) in applications):
        match = RUNTIME_PATTERN.match(name)
    return str(match.lastgroup) if match else APPLICATION_KEYS


class Keys:
    """The writes that add a backup's keys to a server. Live values win. Select the same database on both clients."""

    def __init__(self, source: Client, target: Client) -> None:
        self._source, self._target = source, target

    def missing(self, keys: Iterable[bytes], merges: bool = False) -> Iterator[Write]:
        """Yield a write for each key that the target lacks. With `merges`, a key that it has gains the missing members."""
        remaining = iter(keys)
        while page := list(islice(remaining, MOST_REPLIES)):
            saved = self._source.pipeline(("TYPE", key) for key in page)
            live = self._target.pipeline(("TYPE", key) for key in page)
            deadlines = self._source.pipeline(("PEXPIRETIME", key) for key in page)
            # MGET answers with None for a key of another type.
            values = self._source("MGET", *page)
            for key, kind, live_kind, deadline, value in zip(page, saved, live, deadlines, values, strict=True):
                if live_kind == "none":
                    write = self._copy(key, kind, deadline, value)
                elif merges and live_kind == kind:
                    write = self._members(key, kind)
                else:
                    continue
                if write:
                    yield write

    def absent(self, keys: Collection[bytes]) -> list[bytes]:
        """Return the keys that the target lacks."""
        found = read_all(self._target, (("EXISTS", key) for key in keys))
        return [key for key, exists in zip(keys, found, strict=True) if not exists]

    def whole(self, keys: Collection[bytes]) -> Iterator[Write]:
        """Yield a write for each key, of any type. It does nothing if the target has the key by then."""
        deadlines = read_all(self._source, (("PEXPIRETIME", key) for key in keys))
        dumps = read_all(self._source, (("DUMP", key) for key in keys))
        for key, deadline, dump in zip(keys, deadlines, dumps, strict=True):
            # Skip a key that has expired meanwhile. Pass 0 for a key without an expiry time, as RESTORE expects.
            if dump is not None:
                yield [("EVAL", RESTORE_IF_MISSING, 1, key, max(deadline, 0), dump)]

    def chords(self, keys: Collection[bytes]) -> Iterator[Write]:
        """Yield the writes for the keys of groups, and for the counters of the chords that the target has lost.

        A chord is skipped if the target has its size or claim key, because the target's counts are then newer. The backup's counts could
        bring back a failure that a replay has since replaced.
        """
        chord_of = {key: COUNTER.sub(b"", key) for key in keys if COUNTER.search(key)}
        names = list(set(chord_of.values()))
        found = read_all(self._target, (("EXISTS", name + SIZE, name + CLAIM) for name in names))
        intact = set(compress(names, found))
        wanted = [key for key in keys if chord_of.get(key) not in intact]
        # Sizes and claims come last, so that the next run completes the chords of an interrupted restore.
        wanted.sort(key=lambda key: (key.endswith(CLAIM), key.endswith(SIZE)))
        yield from self.missing(wanted, merges=True)

    def _copy(self, key: bytes, kind: str, deadline: int, value: bytes | None) -> Write:
        if value is not None:
            expiry = ("PXAT", deadline) if deadline > 0 else ()
            return [("SET", key, value, "NX", *expiry)]
        commands = self._members(key, kind)
        if commands and deadline > 0:
            commands.append(("PEXPIREAT", key, deadline, "NX"))
        return commands

    def _members(self, key: bytes, kind: str) -> list[Command]:
        source, target = self._source, self._target
        if kind == "list":
            missing = Counter(source("LRANGE", key, 0, -1)) - Counter(target("LRANGE", key, 0, -1))
            return [("RPUSH", key, item) for item in missing.elements()]
        if kind == "set":
            return [("SADD", key, member) for member in set(source("SMEMBERS", key)) - set(target("SMEMBERS", key))]
        if kind == "zset":
            live = set(target("ZRANGE", key, 0, -1))
            return [("ZADD", key, "NX", score, member) for member, score in self._scores(key).items() if member not in live]
        if kind == "hash":
            fields = set(source("HKEYS", key)) - set(target("HKEYS", key))
            return [("HSETNX", key, field, source("HGET", key, field)) for field in fields]
        return []

    def _scores(self, key: bytes) -> dict[bytes, bytes]:
        found = self._source("ZRANGE", key, 0, -1, "WITHSCORES")
        return dict(zip(found[::2], found[1::2], strict=True))

    def entries(self, due_times: bytes, running_beats: Collection[str], overdue: list[str]) -> Iterator[Write]:
        """Yield a write for each missing RedBeat entry.

        Beat sends an entry that has been due since the backup once, as after an outage. For an application in `running_beats`, such an
        entry may have run, so it waits for its next time, and its name is added to `overdue`.
        """
        prefix, now = prefix_of(due_times), datetime.now(UTC)
        static = set(self._source("SMEMBERS", prefix + STATIC_NAMES))
        # If the target has this key, beat has already created the entries of `beat_schedule`, so they are not restored. Otherwise all are
        # restored, and beat removes the outdated ones when it starts.
        has_started = self._target("EXISTS", prefix + STATIC_NAMES)
        for key, score in self._scores(due_times).items():
            name = key.removeprefix(prefix + ENTRY)
            if name in static and has_started:
                continue
            for fields in self.missing([key]):
                write: list[Command] = [*fields, ("ZADD", due_times, "NX", score, key)]
                if name in static:
                    write.append(("SADD", prefix + STATIC_NAMES, name))
                # An entry with a negative score has ended.
                if 0 <= float(score) <= now.timestamp() and application_of(due_times) in running_beats:
                    write.append(("HSET", key, "meta", _with_last_run(self._source("HGET", key, "meta"), now)))
                    overdue.append(name.decode(errors="replace"))
                yield write


def _with_last_run(meta: bytes | None, moment: datetime) -> str:
    """Return the field `meta` of an entry with another last run, which is a time in UTC (redbeat/decoder.py)."""
    fields = {name: getattr(moment, name) for name in ("year", "month", "day", "hour", "minute", "second")}
    saved = parsed(meta)
    if not isinstance(saved, dict):
        saved = {}
    return json.dumps(saved | {"last_run_at": {"__type__": "datetime", "timezone": "UTC", **fields}})
