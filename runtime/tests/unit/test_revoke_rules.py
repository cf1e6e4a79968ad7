"""A stored revoke stops the tasks that were created before it."""

import time
import uuid
from unittest.mock import Mock

import pytest

from celery_platform._control.revoke_stores import encode, latest
from celery_platform._core import layout
from celery_platform._core.revoke_rules import CREATED_HEADER, UNDATED_AGE, is_cancelled, is_revoked, may_be_unscheduled
from celery_platform._operations import revocation

BY_ID, BY_STAMP = {"id": "reminder"}, {"id": "other", "stamps": {"customer": [41, 42]}}


@pytest.mark.parametrize("task", [BY_ID, BY_STAMP])
@pytest.mark.parametrize(("created", "expected"), [(99, True), (100.5, True), (102, False)])
def test_dated_task_is_revoked_only_if_created_before_the_revoke(task, created, expected):
    assert is_revoked(task | {CREATED_HEADER: created}, {'"reminder"': 100, '["customer", 42]': 100}) is expected


@pytest.mark.parametrize("form", [str, lambda id: id.hex, lambda id: str(id).upper(), lambda id: id])
@pytest.mark.parametrize(("delay", "expected"), [(-86400, True), (4, True), (3 * 3600, True), (3 * 3600 + 2, False)])
def test_revoked_uuid_is_stopped_for_three_hours(form, delay, expected):
    id = form(uuid.UUID("6f1c2a52-9d3e-4b7a-8c10-5e2f7a9b3c4d"))

    assert is_revoked({"id": id, CREATED_HEADER: 100 + delay}, {encode(id): 100}, encode) is expected


def test_stamp_revoke_does_not_apply_to_a_later_task_with_a_uuid():
    task = BY_STAMP | {"id": str(uuid.uuid4()), CREATED_HEADER: 104}

    assert not is_revoked(task, {'["customer", 42]': 100})


@pytest.mark.parametrize(
    ("task", "age", "expected"),
    [
        (BY_ID, 2 * UNDATED_AGE, True),
        (BY_STAMP, UNDATED_AGE / 2, True),
        (BY_STAMP, 2 * UNDATED_AGE, False),
        (BY_STAMP | {"eta": "2030-01-01T00:00:00"}, 2 * UNDATED_AGE, True),
        ({"id": "other", "stamps": {"customer": object()}, CREATED_HEADER: "invalid"}, 0, False),
    ],
)
def test_undated_task_is_revoked_by_id_and_by_recent_stamps(task, age, expected):
    assert is_revoked(task, dict.fromkeys(['"reminder"', '["customer", 42]'], time.time() - age)) is expected


def test_latest_time_of_each_valid_revoke_is_kept():
    revokes = latest([('"a"', 3), ('"a"', 1), ("[1]", 2), ('"b"', float("nan")), ('["shop", {"b": 1, "a": 2}]', 2)])
    assert revokes == {'"a"': 3, encode(["shop", {"a": 2, "b": 1}]): 2}


def test_oldest_revokes_are_dropped_at_the_limit(monkeypatch):
    monkeypatch.setattr(layout, "MAX_REVOKES", 2)

    assert list(latest([('"new"', 3), ('"oldest"', 1), ('"old"', 2)])) == ['"old"', '"new"']


def test_task_that_is_started_early_is_traced_but_not_cancelled(monkeypatch):
    headers, stored = BY_ID | {"eta": "2027-01-01T00:00:00+00:00", CREATED_HEADER: 100}, {}
    app, task = Mock(), Mock(original=Mock(headers=headers))
    app.conf.broker_transport_options = {}
    app.control.broadcast.return_value = [{"worker": {"ok": "new revokes loaded"}}]
    monkeypatch.setattr(revocation, "RedisRevokes", lambda _: Mock(add=stored.update))

    assert revocation.run_now(app, Mock(), Mock(run_now=lambda _: True), [task]) == (1, "")

    revokes = dict.fromkeys(stored, 200)
    assert not is_cancelled(headers, revokes)
    assert may_be_unscheduled(headers, revokes, since=150)
