"""Add the contents of a backup to a running Redis, without replacing anything, duplicating a task or making one run again."""

from __future__ import annotations

import hashlib
import json
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, NamedTuple

from ..formats import layout, revoke_rules
from ..formats import recovery_rules as rules
from ..formats.plain_layout import MALFORMED, queue_of_list, task_name
from .client import Client, RedisError
from .contents import OWN_PREFIX, RESULT, Store, application_of, databases, pages, parsed, scan, set_aside_entry, stores, task_id

FINISHED = ("SUCCESS", "FAILURE", "REVOKED")
PAUSE = re.compile(f"[^:]+:{layout.PAUSE_PREFIX}(.+)".encode(), re.DOTALL)
#: Characters of the name of a set-aside task (celery_platform/_brokers/redis/message.py, bounded_name).
NAME_LENGTH = 255
#: Keys whose existence one round trip checks.
PAGE = 100

#: An application and a task ID.
Task = tuple[str, bytes]


@dataclass(frozen=True)
class Selection:
    """Which data a restore adds. `revoked` and `purged` have task IDs from the history of operations, by application."""

    #: Empty for all applications.
    application: str = ""
    only_dead_letters: bool = False
    #: Whether future countdowns are scheduled again. If Redis has not lost its data, a missing countdown was cancelled or run early.
    reschedule: bool = True
    revoked: Mapping[str, Sequence[str]] = field(default_factory=dict)
    purged: Mapping[str, Sequence[str]] = field(default_factory=dict)
    #: The error for each application whose tasks must not be added, because its workers no longer read Redis.
    refusals: Mapping[str, str] = field(default_factory=dict)

    def includes(self, key: bytes, kind: str = "") -> bool:
        """Return whether a key, which may be a store of this kind, is selected."""
        return self.application in ("", application_of(key)) and (kind == rules.DEAD_LETTERS or not self.only_dead_letters)


class Entry(NamedTuple):
    """A stored task. `exact` is equal for the same message in the same key of two servers."""

    store: Store
    field: int | bytes
    task: Task
    exact: bytes
    message: bytes


def entries(client: Client, found: list[Store]) -> Iterator[Entry]:
    """Yield the tasks in these stores."""
    for store in found:
        application = application_of(store.key)
        for page in pages(client, store):
            for name, message in page.items():
                exact = hashlib.sha256(b"%d %b %b" % (store.database, store.key, name if isinstance(name, bytes) else message)).digest()
                yield Entry(store, name, (application, task_id(store, name, message)), exact, message)


def _key_types(store: Store) -> dict[bytes, str]:
    """Return the Redis type of a store's key, and of its index if it has one."""
    if store.index_key:
        return {store.key: "hash", store.index_key: "zset"}
    entry = set_aside_entry(store)
    return {store.key: "list"} | ({entry[0]: "zset"} if entry else {})


def _prefix(key: bytes) -> bytes:
    return key[: key.find(b":") + 1]


def _headers(store: Store, message: bytes) -> dict[str, Any]:
    try:
        return dict((parsed(message)[0] if store.kind == "unacknowledged" else parsed(message))["headers"])
    except MALFORMED:
        return {}


def _set_aside(store: Store, message: bytes) -> tuple[bytes, bytes]:
    """Return the member in the index of set-aside tasks for a task of another store, and the message as a queue stores it."""
    name = store.key.removeprefix(_prefix(store.key)).decode(errors="replace")
    queue = name.removeprefix(layout.tasks_key("")) if store.index_key else queue_of_list(name)
    content, priority = parsed(message), 0
    if store.kind == "unacknowledged" and isinstance(content, list) and len(content) == 3:
        content, queue = content[0], str(content[2])
        message = json.dumps(content).encode()
    with suppress(*MALFORMED):
        priority = min(max(int(content["properties"]["priority"]), layout.PRIORITIES[0]), layout.PRIORITIES[-1])
    return layout.set_aside_member(queue, priority, task_name(content)[:NAME_LENGTH] or "?").encode(errors="replace"), message


class Merge:
    """The difference between a backup and a running server. Creating it changes nothing.

    Args:
        source: a server that has loaded the backup.
        target: the running server.
        created: when the backup was taken, in seconds since the epoch.
        selection: the data to add.

    Raises:
        OSError: if a server does not answer.
        RedisError: if a server refuses a command, a key of tasks has another type in the target, or `selection` refuses a task.
    """

    def __init__(self, source: Client, target: Client, created: int, selection: Selection) -> None:
        self._source, self._target, self._created, self._selection = source, target, created, selection
        #: Numbers by kind, with `other` for all remaining keys.
        self.added: Counter[str] = Counter()
        #: Numbers of tasks and dead letters by the reason for skipping them.
        self.skipped: Counter[str] = Counter()
        #: The queues that were paused, by application. The pauses are not copied.
        self.pauses: dict[str, list[str]] = {}
        #: The kind under which each missing task is added.
        self._fields: dict[Store, dict[int | bytes, str]] = {}
        self._revokes: dict[bytes, dict[str, float]] = {}
        self._purged = {name: {id_.encode() for id_ in ids} for name, ids in selection.purged.items()}
        self._saved = stores(source)
        self._live_databases = list(databases(target))
        self._compare_tasks([store for store in self._saved if selection.includes(store.key, store.kind)])

    def _compare_tasks(self, saved: list[Store]) -> None:
        for store in saved:
            self._target("SELECT", store.database)
            for key, kind in _key_types(store).items():
                if (found := self._target("TYPE", key)) not in ("none", kind):
                    raise RedisError(f"the key {key.decode(errors='replace')[:80]!r} is a {found}, not a {kind}. Rename or delete it")
        exact: Counter[bytes] = Counter()
        held: Counter[Task] = Counter()
        for entry in entries(self._target, stores(self._target)):
            exact[entry.exact] += 1
            held[entry.task] += 1
        # Several messages can have one ID, so each live message stands for one saved message. Identical messages are paired first.
        paired = set()
        for entry in entries(self._source, saved if exact else []):
            if exact[entry.exact]:
                exact[entry.exact] -= 1
                held[entry.task] -= 1
                paired.add((entry.store, entry.field))
        for entry in entries(self._source, saved):
            if (entry.store, entry.field) in paired:
                self.skipped[rules.PRESENT] += 1
            elif held[entry.task] > 0:
                held[entry.task] -= 1
                self.skipped[rules.PRESENT] += 1
            else:
                self._decide(entry)

    def _decide(self, entry: Entry) -> None:
        """Count a task that the target lacks as added or as skipped."""
        store, (application, id_) = entry.store, entry.task
        if store.kind == rules.DEAD_LETTERS:
            if not self._purged.get(application, set()).isdisjoint((id_, entry.field, rules.ALL.encode())):
                self.skipped[rules.PURGED] += 1
            elif self._state_since_backup(entry) == "SUCCESS":
                self.skipped[rules.FINISHED] += 1
            else:
                self._add(entry, rules.DEAD_LETTERS)
        elif revoke_rules.is_revoked(_headers(store, entry.message), self._revokes_of(store)):
            self.skipped[rules.REVOKED] += 1
        elif self._state_since_backup(entry) in FINISHED:
            self.skipped[rules.FINISHED] += 1
        else:
            self._add(entry, rules.SCHEDULED if self._is_future(entry) else rules.SET_ASIDE)

    def _add(self, entry: Entry, kind: str) -> None:
        if refusal := self._selection.refusals.get(entry.task[0]):
            raise RedisError(refusal)
        self._fields.setdefault(entry.store, {})[entry.field] = kind
        self.added[kind] += 1

    def _is_future(self, entry: Entry) -> bool:
        """Return whether a task cannot have run since the backup. A held task has a negative score."""
        if entry.store.kind != rules.SCHEDULED or not self._selection.reschedule:
            return False
        self._source("SELECT", entry.store.database)
        return float(self._source("ZSCORE", entry.store.index_key, entry.field) or 0) > time.time()

    def _revokes_of(self, store: Store) -> dict[str, float]:
        """Return the Unix times of an application's revokes in the backup, in the target and in the history."""
        prefix = _prefix(store.key)
        if prefix not in self._revokes:
            in_history = self._selection.revoked.get(application_of(prefix), ())
            revokes = self._revokes[prefix] = dict.fromkeys(map(json.dumps, in_history), time.time())
            for client in (self._source, self._target):
                client("SELECT", store.database)
                found = client("ZRANGE", prefix + layout.REVOKES.encode(), 0, -1, "WITHSCORES")
                for member, score in zip(found[::2], found[1::2], strict=True):
                    revoke = member.decode(errors="replace")
                    revokes[revoke] = max(float(score) / revoke_rules.MICROSECONDS, revokes.get(revoke, 0))
        return self._revokes[prefix]

    def _state_since_backup(self, entry: Entry) -> object:
        """Return the state of a task's live result, or None unless that result is readable and newer than the backup."""
        # Celery 5.4 puts an underscore after the prefix.
        names = [_prefix(entry.store.key) + start + RESULT + entry.task[1] for start in (b"", b"_")]
        for database in self._live_databases:
            _, texts = self._target.pipeline([("SELECT", database), ("MGET", *names)])
            for text in filter(None, texts):
                _, saved = self._source.pipeline([("SELECT", database), ("MGET", *names)])
                self._source("SELECT", entry.store.database)
                with suppress(*MALFORMED):
                    result = parsed(text)
                    done = datetime.fromisoformat(result["date_done"])
                    if text not in saved and done.replace(tzinfo=done.tzinfo or UTC).timestamp() >= self._created:
                        return result["status"]
        return None

    def _is_copied(self, key: bytes) -> bool:
        if not self._selection.includes(key):
            return False
        if paused := PAUSE.fullmatch(key):
            self.pauses.setdefault(application_of(key), []).append(paused[1].decode(errors="replace"))
            return False
        if key.startswith(_prefix(key) + layout.wake_key("").encode()):
            return False
        # The owner is a command that was running when the backup was taken.
        return not key.startswith(OWN_PREFIX) and not key.endswith(layout.SET_ASIDE_OWNER.encode())

    def _missing_keys(self) -> Iterator[list[bytes]]:
        """Yield pages of the keys without tasks that the target lacks, wholly or in part. Their database is selected on both servers."""
        for database in databases(self._source):
            self._target("SELECT", database)
            of_tasks = {key for store in self._saved if store.database == database for key in _key_types(store)}
            for page in scan(self._source):
                wanted = [key for key in page if key not in of_tasks and self._is_copied(key)]
                for start in range(0, len(wanted), PAGE):
                    names = wanted[start : start + PAGE]
                    found = zip(names, self._target.pipeline(("EXISTS", key) for key in names), strict=True)
                    yield [key for key, exists in found if not exists or (RESULT not in key and self._additions(key))]

    def _additions(self, key: bytes) -> list[tuple[str | bytes, ...]]:
        """Return the commands that add the missing members to a key that both servers have. Live values win."""
        source, target = self._source, self._target
        kind = source("TYPE", key)
        if kind != target("TYPE", key):
            return []
        if kind == "list":
            missing = Counter(source("LRANGE", key, 0, -1)) - Counter(target("LRANGE", key, 0, -1))
            return [("RPUSH", key, item) for item in missing.elements()]
        if kind == "set":
            return [("SADD", key, member) for member in set(source("SMEMBERS", key)) - set(target("SMEMBERS", key))]
        if kind == "zset":
            members = set(source("ZRANGE", key, 0, -1)) - set(target("ZRANGE", key, 0, -1))
            return [("ZADD", key, "NX", source("ZSCORE", key, member), member) for member in members]
        if kind == "hash":
            fields = set(source("HKEYS", key)) - set(target("HKEYS", key))
            return [("HSETNX", key, field, source("HGET", key, field)) for field in fields]
        return []

    def apply(self, check: bool = False) -> None:
        """Write the difference, or with `check` only complete the counts. After an interruption, a new Merge finds the remainder."""
        # Tasks come last, so that the tasks that workers find have their chords' counters and results.
        for names in self._missing_keys():
            self.added.update("results" if RESULT in key else "other" for key in names)
            for key in () if check else names:
                self._copy_key(key)
        for store, kinds in () if check else self._fields.items():
            self._target("SELECT", store.database)
            for page in pages(self._source, store):
                if unchanged := {name: message for name, message in page.items() if kinds.get(name) == store.kind}:
                    self._copy_tasks(store, unchanged)
                for name, message in page.items():
                    if name in kinds and name not in unchanged:
                        self._add_set_aside(_prefix(store.key), *_set_aside(store, message))

    def _add_set_aside(self, prefix: bytes, member: bytes, message: bytes) -> None:
        listing = ("ZADD", prefix + layout.SET_ASIDE_INDEX.encode(), "NX", int(time.time()), member)
        self._target.pipeline([("MULTI",), listing, ("RPUSH", prefix + layout.set_aside_key("").encode() + member, message), ("EXEC",)])

    def _copy_key(self, key: bytes) -> None:
        left, content = self._source.pipeline([("PTTL", key), ("DUMP", key)])
        if content is None:
            return
        try:
            # To RESTORE, 0 means no expiry.
            self._target("RESTORE", key, 0 if left == -1 else max(left, 1), content)
        except RedisError as error:
            if not str(error).startswith("BUSYKEY"):
                raise
            for command in self._additions(key):
                self._target(*command)

    def _copy_tasks(self, store: Store, messages: dict[int | bytes, bytes]) -> None:
        if entry := set_aside_entry(store):
            # No command finds a list that is not in the index, and a replay removes an empty list from it.
            listing = ("ZADD", entry[0], "NX", self._source("ZSCORE", *entry) or self._created, entry[1])
            self._target.pipeline([("MULTI",), listing, ("RPUSH", store.key, *messages.values()), ("EXEC",)])
            return
        scores = zip(self._source("ZMSCORE", store.index_key, *messages), messages, strict=True)
        indexed = [word for score, field in scores if score is not None for word in (score, field)]
        # A message without its index entry would never be delivered.
        self._target("MULTI")
        self._target("HSET", store.key, *(word for pair in messages.items() for word in pair))
        if indexed:
            self._target("ZADD", store.index_key, "NX", *indexed)
        self._target("EXEC")
