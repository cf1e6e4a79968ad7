"""The keys that a restore of Redis copies, its transactions, and the dead letters that it writes without the application."""

import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.redis import batches, merge, restored_keys, restored_letters
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.contents import Store
from celery import Celery

from celery_platform._dead_letters.store import DocumentStore

MESSAGE = {
    "body": "W10=",
    "content-type": "application/json",
    "content-encoding": "utf-8",
    "headers": {"id": "id", "task": "job", "retries": 2},
    "properties": {"body_encoding": "base64", "priority": 3, "delivery_tag": "tag"},
}


@pytest.mark.parametrize(("applications", "is_selected"), [(["shop"], True), (["library", "shop"], False)])
def test_restore_of_one_application_selects_other_prefixes_only_if_it_is_the_sole_application(applications, is_selected):
    selection = merge.Selection(application="shop", applications=applications)

    assert selection.includes(b"shop:cart:7")
    assert [selection.includes(key) for key in (b"session", b"library:cart:7")] == [is_selected] * 2


@pytest.mark.parametrize(
    ("key", "kind"),
    [
        (b"shop:celery-task-meta-1", "results"),
        (b"shop:_celery-task-meta-1", "results"),
        (b"shop:celery-taskset-meta-1.j", "chords"),
        (b"shop:revoked:tasks", "revokes"),
        (b"shop:paused:mail", "pauses"),
        (b"shop:redbeat::schedule", "schedules"),
        (b"shop:redbeat::lock", "transient"),
        (b"shop:concurrency:mail", "transient"),
        (b"shop:_kombu.binding.mail", "transient"),
        (b"celery-platform:data-id", "transient"),
        (b"shop:unacked_mutex", "transient"),
        (b"plain:_kombu.binding.mail", "transient"),
        (b"plain:redbeat::schedule", "schedules"),
        (b"celery-task-meta-1", "results"),
        (b"shop:cart:7", "application_keys"),
        (b"shop:unacked_orders", "application_keys"),
        (b"shop-cache:tasks:7", "application_keys"),
        (b"shop-cache:revoked:token", "application_keys"),
        (b"shop-cache:paused:account", "application_keys"),
        (b"session", "application_keys"),
    ],
)
def test_keys_are_classified_by_kind(key, kind):
    assert restored_keys.kind_of(key, ["shop"]) == kind


@pytest.mark.parametrize(
    ("writes", "sizes"),
    [
        ([], []),
        ([[("SET", b"key", b"value")]], [1]),
        ([[("SET", b"key", b"value")] * 3] * 400, [1002, 198]),
        ([[("SET", b"key", bytes(batches.MOST_BYTES))]] * 2, [1, 1]),
    ],
)
def test_every_write_is_sent_whole_in_a_bounded_transaction(writes, sizes):
    sent = []

    batches.write_all(SimpleNamespace(pipeline=sent.append), 1, writes)

    assert [len(commands[2:-1]) for commands in sent] == sizes
    assert all([*commands[:2], commands[-1]] == [("SELECT", 1), ("MULTI",), ("EXEC",)] for commands in sent)


@pytest.mark.parametrize(
    ("store", "stored"),
    [
        (Store(0, b"shop:mail:eu", "queued"), MESSAGE),
        (Store(0, b"shop:mail:eu\x06\x163", "queued"), MESSAGE),
        (Store(0, b"shop:scheduled-tasks:mail:eu", "scheduled", b"shop:scheduled:mail:eu"), MESSAGE),
        (Store(0, b"shop:unacked", "unacknowledged", b"shop:unacked_index"), [MESSAGE, "", "mail:eu"]),
    ],
)
def test_runtime_reads_a_restored_task(store, stored):
    document = restored_letters.of_task(store, "id", json.dumps(stored).encode(), 100.0)

    letter = DocumentStore(Celery(set_as_current=False)).read(document)

    assert (letter.task, letter.reason, letter.retries) == ("job", "restored", 2)
    assert (letter.original.queue, letter.original.body, letter.original.properties) == ("mail:eu", b"[]", {"priority": 3})


def test_replay_of_all_skips_a_restored_dead_letter():
    store = DocumentStore(Celery(set_as_current=False))
    document = restored_letters.of_task(Store(0, b"shop:mail", "queued"), "id", json.dumps(MESSAGE).encode(), 100.0)
    failure = replace(store.read(document), reason="failed")

    restored = store.read(restored_letters.doubtful(store.write(failure).encode()))

    assert (failure.may_have_run, restored.may_have_run, restored.key) == (False, True, failure.key)


def test_counts_of_a_lost_chord_are_written_before_its_size_and_claim(monkeypatch):
    live = {b"waiting.s", b"ended.c"}
    target = SimpleNamespace(pipeline=lambda commands: [len(live.intersection(keys)) for _, *keys in commands])
    monkeypatch.setattr(restored_keys.Keys, "missing", lambda _, keys, merges: keys)

    written = restored_keys.Keys(Mock(), target).chords([b"lost.c", b"lost.s", b"lost.j", b"waiting.j", b"ended.j"])

    assert list(written) == [b"lost.j", b"lost.s", b"lost.c"]


def test_restored_result_keeps_its_expiry():
    source = Mock(return_value=[b"result"])
    source.pipeline.side_effect = [["string"], [5000]]
    target = Mock()
    target.pipeline.return_value = ["none"]

    assert list(restored_keys.Keys(source, target).missing([b"key"])) == [[("SET", b"key", b"result", "NX", "PXAT", 5000)]]


@pytest.mark.parametrize(("seconds", "milliseconds", "deadline"), [(5, 5000, 5000), (-1, -1, 0)], ids=["expiring", "permanent"])
def test_restored_application_key_keeps_its_expiry_in_milliseconds(seconds, milliseconds, deadline):
    replies = {"EXPIRETIME": seconds, "PEXPIRETIME": milliseconds, "DUMP": b"dump"}
    source = SimpleNamespace(pipeline=lambda commands: [replies[name] for name, _ in commands])

    writes = restored_keys.Keys(source, Mock()).whole([b"session"])

    assert list(writes) == [[("EVAL", restored_keys.RESTORE_IF_MISSING, 1, b"session", deadline, b"dump")]]


@pytest.mark.parametrize(
    ("score", "is_lost", "decision"),
    [(b"4000000000", True, "scheduled"), (b"4000000000", False, "restored"), (b"100", True, "restored"), (b"-1", True, "restored")],
)
def test_only_a_lost_countdown_that_is_not_due_is_scheduled(monkeypatch, score, is_lost, decision):
    store = Store(0, b"shop:scheduled-tasks:mail", "scheduled", b"shop:scheduled:mail")

    def source(command, key, *_):
        return [b"tag", score] if (command, key) == ("ZRANGE", store.index_key) else []

    def target(command, *_):
        return "none" if command == "TYPE" else []

    monkeypatch.setattr(merge, "databases", lambda _: [])
    monkeypatch.setattr(merge, "stores", lambda client: [store] if client is source else [])
    monkeypatch.setattr(merge, "pages", lambda *_: [{b"tag": json.dumps(MESSAGE).encode()}])

    assert merge.Merge(source, target, 0, merge.Selection(reschedule=is_lost)).added == {decision: 1}
