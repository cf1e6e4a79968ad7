"""The keys that a restore of Redis copies, its transactions, and the dead letters that it writes without the application."""

import json
from types import SimpleNamespace

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.redis import batches, restored_keys, restored_letters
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
        (b"shop:cart:7", "unknown"),
        (b"session", "unknown"),
    ],
)
def test_kind_of_a_key(key, kind):
    assert restored_keys.kind_of(key) == kind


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
