"""Add the contents of a backup to a running Redis, without replacing anything, duplicating a task or making one run again."""

from __future__ import annotations

import hashlib
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ..formats import layout, revoke_rules
from ..formats import recovery_rules as rules
from . import restored_keys, restored_letters
from .batches import Write, read_all, write_all
from .client import Client, RedisError
from .contents import RESULT, Store, application_of, databases, pages, parsed, prefix_of, scan, set_aside_entry, stores, task_id

#: The kinds of stores, with the tasks that a worker would have run earlier first.
ORDER = ("unacknowledged", rules.SCHEDULED, rules.QUEUED, rules.SET_ASIDE, rules.DEAD_LETTERS)

#: An application and a task ID.
Task = tuple[str, bytes]


@dataclass(frozen=True)
class Selection:
    """Which data a restore adds. `revoked`, `replayed`, `purged` and `resumed` come from the history, by application."""

    #: Empty for all applications.
    application: str = ""
    only_dead_letters: bool = False
    #: Whether to restore countdown tasks and pauses. If Redis has not lost its tasks, any that are missing were removed on purpose.
    reschedule: bool = True
    #: Whether the database of the results has lost its data, and with it the counts of chords.
    has_lost_results: bool = True
    #: Whether each database has lost its data, by its number.
    lost_databases: Mapping[str, bool] = field(default_factory=dict)
    #: The names of the applications in the inventory and in the backup.
    applications: Sequence[str] = ()
    #: The applications whose beat may have sent tasks since the backup.
    running_beats: Sequence[str] = ()
    revoked: Mapping[str, Sequence[str]] = field(default_factory=dict)
    replayed: Mapping[str, Sequence[str]] = field(default_factory=dict)
    purged: Mapping[str, Sequence[str]] = field(default_factory=dict)
    resumed: Mapping[str, Sequence[str]] = field(default_factory=dict)
    #: The error for each application whose tasks must not be added, because its workers no longer read Redis.
    refusals: Mapping[str, str] = field(default_factory=dict)

    def includes(self, key: bytes, kind: str = "") -> bool:
        """Return whether a key, which may be a store of this kind, is selected."""
        if self.only_dead_letters and kind != rules.DEAD_LETTERS:
            return False
        if self.application in ("", application_of(key)):
            return True
        # If the selected application is the only one, also select keys with other prefixes, such as sessions. A later restore would no
        # longer recognise them as lost.
        if kind or list(self.applications) != [self.application]:
            return False
        return restored_keys.kind_of(key, self.applications) == restored_keys.APPLICATION_KEYS

    def has_lost(self, database: int, is_empty: bool) -> bool:
        """Return whether a database has lost its data. A database that is not listed is lost only with the whole server."""
        if str(database) in self.lost_databases:
            return self.lost_databases[str(database)]
        if not (self.reschedule and all(self.lost_databases.values())):
            return False
        # One missing database may also be due to FLUSHDB, so require more evidence before treating the whole server as lost.
        return database == 0 or len(self.lost_databases) > 1 or is_empty

    def situation(self, application: str, taken: float) -> rules.Situation:
        """Return what is known about an application since a backup of this Unix time."""
        return rules.Situation(
            taken=taken,
            is_lost=self.reschedule,
            has_lost_results=self.has_lost_results,
            only_dead_letters=self.only_dead_letters,
            revoked=self.revoked.get(application, ()),
            replayed=self.replayed.get(application, ()),
            purged=self.purged.get(application, ()),
        )


class Entry(NamedTuple):
    """A stored task. `exact` is equal for the same message in the same key of two servers."""

    store: Store
    field: int | bytes
    task: Task
    exact: bytes
    message: bytes

    @property
    def is_letter(self) -> bool:
        """Whether the task is a dead letter."""
        return self.store.kind == rules.DEAD_LETTERS

    @property
    def ids(self) -> tuple[str, ...]:
        """The task's ID, and a dead letter's key."""
        if self.is_letter and isinstance(self.field, bytes):
            return _text(self.task[1]), _text(self.field)
        return (_text(self.task[1]),)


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


def _text(data: bytes) -> str:
    return data.decode(errors="replace")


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
        #: Numbers by the decision for a task or a dead letter, and by the kind of a key.
        self.added: Counter[str] = Counter()
        #: Numbers of tasks and dead letters by the reason for skipping them.
        self.skipped: Counter[str] = Counter()
        #: The queues whose pause is copied, by application.
        self.pauses: dict[str, list[str]] = {}
        #: The names of the RedBeat entries whose overdue run is skipped, and the applications' keys that an intact database lacks.
        self.overdue: list[str] = []
        self.left_out: list[str] = []
        #: The decision for each task that is added.
        self._decisions: dict[Store, dict[int | bytes, str]] = defaultdict(dict)
        self._revokes: dict[bytes, dict[str, float]] = {}
        self._scores: dict[Store, dict[int | bytes, float]] = {}
        self._last_failed = time.time()
        self._saved = stores(source)
        applications = {application_of(store.key) for store in self._saved}
        self._situations = {name: selection.situation(name, created) for name in applications}
        self._live_databases = list(databases(target))
        self._compare_tasks([store for store in self._saved if selection.includes(store.key, store.kind)])

    def _compare_tasks(self, saved: list[Store]) -> None:
        for store in saved:
            self._target("SELECT", store.database)
            for key, kind in _key_types(store).items():
                if (found := self._target("TYPE", key)) not in ("none", kind):
                    raise RedisError(f"the key {key.decode(errors='replace')[:80]!r} is a {found}, not a {kind}. Rename or delete it")
        exact: Counter[bytes] = Counter()
        live: Counter[Task] = Counter()
        for entry in entries(self._target, stores(self._target)):
            exact[entry.exact] += 1
            live[entry.task] += 1
        # Match each live message with at most one saved message, because several messages can have the same ID. Match identical messages
        # first.
        paired = set()
        for entry in entries(self._source, saved if exact else []):
            if exact[entry.exact]:
                exact[entry.exact] -= 1
                live[entry.task] -= 1
                paired.add((entry.store, entry.field))
        for entry in entries(self._source, saved):
            is_present = (entry.store, entry.field) in paired
            # Do not match a dead letter by its task ID, because a live message with that ID may be another task. Only its key identifies
            # it.
            if not is_present and not entry.is_letter:
                is_present = rules.pair(live, entry.task)
            self._decide(entry, is_present)

    def _decide(self, entry: Entry, is_present: bool) -> None:
        application = entry.task[0]
        decision = rules.decide(self._facts(entry, is_present), self._situations[application])
        if decision in rules.SKIPPED:
            self.skipped[decision] += 1
            return
        if refusal := self._selection.refusals.get(application):
            raise RedisError(refusal)
        self._decisions[entry.store][entry.field] = decision
        self.added[decision] += 1

    def _facts(self, entry: Entry, is_present: bool) -> rules.Saved:
        store = entry.store
        kind = rules.QUEUED if store.kind == "unacknowledged" else store.kind
        if is_present:
            return rules.Saved(kind, is_present=True)
        if entry.is_letter:
            return rules.Saved(kind, entry.ids)
        state = self._state_since_backup(store, entry.task[1])
        content, _ = restored_letters.unpacked(store, entry.message)
        body = restored_letters.body_of(content)
        steps = rules.chord_steps(body) if state else []
        headers = restored_letters.headers_of(content)
        revokes = self._revokes_of(store)
        is_revoked = revoke_rules.is_revoked(headers, revokes)
        # A held task has a negative score, so it never counts as due in the future.
        is_future = kind == rules.SCHEDULED and self._scores_of(store).get(entry.field, 0) > time.time()
        return rules.Saved(
            kind,
            entry.ids,
            is_revoked=is_revoked,
            is_cancelled=revoke_rules.is_cancelled(headers, revokes),
            is_opaque=is_revoked and rules.is_opaque(body),
            is_in_chord=rules.may_be_in_chord(headers, body),
            step_states=[self._state_since_backup(store, step.encode(errors="replace")) for step in steps],
            is_future=is_future,
            may_be_unscheduled=revoke_rules.may_be_unscheduled(headers, revokes, self._created),
            state=state,
        )

    def _scores_of(self, store: Store) -> dict[int | bytes, float]:
        """Return the scores in a saved store's index. Its database must be selected."""
        if store not in self._scores:
            found = self._source("ZRANGE", store.index_key, 0, -1, "WITHSCORES")
            self._scores[store] = dict(zip(found[::2], map(float, found[1::2]), strict=True))
        return self._scores[store]

    def _revokes_of(self, store: Store) -> dict[str, float]:
        """Return the Unix times of an application's revokes in the backup and in the target."""
        prefix = prefix_of(store.key)
        if prefix not in self._revokes:
            revokes = self._revokes[prefix] = {}
            for client in (self._source, self._target):
                client("SELECT", store.database)
                found = client("ZRANGE", prefix + layout.REVOKES.encode(), 0, -1, "WITHSCORES")
                for member, score in zip(found[::2], found[1::2], strict=True):
                    revoke = _text(member)
                    revokes[revoke] = max(float(score) / revoke_rules.MICROSECONDS, revokes.get(revoke, 0))
        return self._revokes[prefix]

    def _state_since_backup(self, store: Store, id_: bytes) -> str:
        """Return the state of a task's live result, or '' unless that result is readable and newer than the backup."""
        # Celery 5.4 puts an underscore after the prefix.
        names = [prefix_of(store.key) + start + RESULT + id_ for start in (b"", b"_")]
        for database in self._live_databases:
            _, texts = self._target.pipeline([("SELECT", database), ("MGET", *names)])
            for text in filter(None, texts):
                _, saved, _ = self._source.pipeline([("SELECT", database), ("MGET", *names), ("SELECT", store.database)])
                # Compare with the saved results too, because the backup's time is only accurate to a second.
                if text not in saved:
                    return rules.state_since(parsed(text), self._created)
        return ""

    def apply(self, check: bool = False) -> None:
        """Write the difference, or with `check` only complete the counts. After an interruption, a new Merge finds the remainder."""
        # Tasks come first, because a large number of results takes long, and matters less.
        if not check:
            for store in sorted(self._decisions, key=lambda store: ORDER.index(store.kind)):
                self._source("SELECT", store.database)
                write_all(self._target, store.database, self._task_writes(store))
        for database in databases(self._source):
            self._target("SELECT", database)
            for kind, writes in self._key_writes(database).items():
                counted = self._counted(kind, writes)
                write_all(self._target, database, (write for write in counted if not check))

    def _counted(self, kind: str, writes: Iterable[Write]) -> Iterator[Write]:
        for write in writes:
            self.added[kind] += 1
            yield write

    def _task_writes(self, store: Store) -> Iterator[Write]:
        """Yield a write for each missing task. It includes the index, without which no worker or command would find the task."""
        decisions = self._decisions[store]
        if listing := set_aside_entry(store):
            index, member = listing
            since = self._source("ZSCORE", index, member) or self._created
            for page in pages(self._source, store):
                for name in filter(decisions.__contains__, page):
                    yield [("ZADD", index, "NX", since, member), ("RPUSH", store.key, page[name])]
            return
        for name, message in self._oldest_first(store):
            if decisions[name] == rules.RESTORED:
                yield self._as_letter(store, name, message)
                continue
            stored = restored_letters.doubtful(message) if decisions[name] == rules.DOUBTFUL else message
            score = self._scores_of(store).get(name, 0)
            yield [("HSET", store.key, name, stored), ("ZADD", store.index_key, "NX", repr(score), name)]

    def _oldest_first(self, store: Store) -> Iterator[tuple[int | bytes, bytes]]:
        """Yield the position or field and the message of each missing task, in the order of their delivery."""
        wanted = self._decisions[store]
        if store.index_key:
            scores = self._scores_of(store)
            names = sorted(wanted, key=lambda name: (scores.get(name, 0), name))
            yield from zip(names, read_all(self._source, (("HGET", store.key, name) for name in names)), strict=True)
            return
        # Read by rotating the list, because LINDEX would walk it for each task. A full rotation leaves the temporary server's list as it
        # was.
        positions = range(self._source("LLEN", store.key))[::-1]
        rotation = read_all(self._source, (("LMOVE", store.key, store.key, "RIGHT", "LEFT") for _ in positions))
        for position, message in zip(positions, rotation, strict=True):
            if position in wanted:
                yield position, message

    def _as_letter(self, store: Store, name: int | bytes, message: bytes) -> Write:
        self._last_failed += rules.ORDER_STEP
        prefix, id_ = prefix_of(store.key), _text(task_id(store, name, message))
        key = rules.restored_key(id_, self._last_failed)
        return [
            ("HSET", prefix + layout.RESTORED_LETTERS.encode(), key, restored_letters.of_task(store, id_, message, self._last_failed)),
            ("ZADD", prefix + layout.LETTER_INDEXES[layout.RESTORED_LETTERS].encode(), repr(self._last_failed), key),
        ]

    def _key_writes(self, database: int) -> dict[str, Iterable[Write]]:
        """Return the writes for the selected database's keys without tasks, by kind, the most urgent first."""
        of_tasks = {key for store in self._saved if store.database == database for key in _key_types(store)}
        found: dict[str, set[bytes]] = defaultdict(set)
        for page in self._selected_keys():
            for key in page:
                if key not in of_tasks and (kind := restored_keys.kind_of(key, self._selection.applications)) != restored_keys.RESULTS:
                    found[kind].add(key)
        keys = restored_keys.Keys(self._source, self._target)
        application_keys = keys.absent(found[restored_keys.APPLICATION_KEYS])
        if not self._selection.reschedule:
            found[restored_keys.PAUSES] = set()
        # Restore RedBeat's entries only if their own database has lost its data. They are stored with the results, which can be lost while
        # the tasks survive.
        if not self._selection.lost_databases.get(str(database), self._selection.reschedule):
            found[restored_keys.SCHEDULES] = set()
        if not self._selection.has_lost(database, is_empty=database not in self._live_databases):
            self.left_out += map(_text, application_keys)
            application_keys = []
        schedules, running_beats = found[restored_keys.SCHEDULES], self._selection.running_beats
        return {
            restored_keys.REVOKES: keys.missing(found[restored_keys.REVOKES], merges=True),
            restored_keys.PAUSES: keys.missing(self._lasting_pauses(found[restored_keys.PAUSES])),
            restored_keys.CHORDS: keys.chords(found[restored_keys.CHORDS]),
            restored_keys.SCHEDULES: (write for key in schedules for write in keys.entries(key, running_beats, self.overdue)),
            restored_keys.APPLICATION_KEYS: keys.whole(application_keys),
            restored_keys.RESULTS: (write for page in self._result_keys() for write in keys.missing(page)),
        }

    def _selected_keys(self) -> Iterator[list[bytes]]:
        for page in scan(self._source):
            yield [key for key in page if self._selection.includes(key)]

    def _result_keys(self) -> Iterator[list[bytes]]:
        """Yield the keys of the results in pages, because there can be too many to hold in memory."""
        for page in self._selected_keys():
            yield [key for key in page if restored_keys.kind_of(key) == restored_keys.RESULTS]

    def _lasting_pauses(self, keys: Iterable[bytes]) -> list[bytes]:
        lasting = []
        for key in keys:
            application, queue = application_of(key), _text(key.removeprefix(prefix_of(key) + layout.PAUSE_PREFIX.encode()))
            if queue not in self._selection.resumed.get(application, ()):
                self.pauses.setdefault(application, []).append(queue)
                lasting.append(key)
        return lasting
