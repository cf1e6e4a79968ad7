"""The size and the results of a chord in Redis. integration/test_chords.py covers the scripts that count its tasks."""

from unittest import mock

import pytest
from celery import Celery
from celery.app.task import Context
from celery.result import GroupResult

from celery_platform._results import redis_chords


@pytest.fixture
def backend():
    app = Celery(set_as_current=False, broker="memory://")
    made = redis_chords.ChordBackend(app=app, url="redis://redis.example/0")
    made.client = mock.Mock()
    made.client.get.return_value = None
    app._backend = made
    return made


@pytest.mark.parametrize(("is_nested", "expected"), [(False, ["A", "B", "C"]), (True, ["A", ["B", "C"]])])
def test_results_are_nested_like_the_saved_header(backend, monkeypatch, is_nested, expected):
    app = backend.app
    first, *others = map(app.AsyncResult, "abc")
    members = [first, app.GroupResult("inner", others)] if is_nested else [first, *others]
    monkeypatch.setattr(GroupResult, "restore", lambda *_, **__: app.GroupResult("header", members))
    backend.client.zrange.return_value = [backend.encode([1, id, "SUCCESS", id.upper()]) for id in "abc"]

    assert backend._header_results(backend._keys_of_chord("header"), Context(group="header")) == expected


def test_group_in_the_last_header_task_does_not_shrink_the_chord(backend, monkeypatch):
    sizes = []
    monkeypatch.setattr(redis_chords.changes, "run_replicated", lambda client, script, keys, size, *_, **__: sizes.append(size))
    body = backend.app.signature("body")

    backend.apply_chord(("header", []), body)
    for size in (2, 5, 2):
        backend.set_chord_size("header", size)

    assert sizes[-1] == 5
