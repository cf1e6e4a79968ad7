"""The decision of a restore about each saved task and dead letter."""

import json

import pytest

from celery_platform._core.recovery_rules import Saved, Situation, chord_steps, decide, may_be_in_chord, state_since

INTACT, ONLY_LETTERS = {"is_lost": False}, {"only_dead_letters": True}
REPLAYED, PURGED = {"replayed": ["id"]}, {"purged": ["id"]}
NO_RESULTS, FINISHED_MEMBER = {"has_lost_results": True}, {"is_in_chord": True, "state": "SUCCESS"}


@pytest.mark.parametrize(
    ("kind", "facts", "situation", "decision"),
    [
        ("queued", {}, {}, "restored"),
        ("queued", {}, INTACT, "restored"),
        ("queued", {"is_present": True}, {}, "present"),
        ("queued", {"is_revoked": True}, {}, "revoked"),
        ("queued", {"is_revoked": True, "is_in_chord": True}, {}, "restored"),
        ("queued", {"is_revoked": True, "is_in_chord": True}, {"revoked": ["id"]}, "restored"),
        ("queued", {"is_in_chord": True}, {"revoked": ["id"]}, "revoked"),
        ("scheduled", {"is_future": True, "may_be_unscheduled": True}, {}, "restored"),
        ("scheduled", {"is_future": True, "may_be_unscheduled": True, "state": "SUCCESS"}, {}, "restored"),
        ("queued", {"is_revoked": True, "is_opaque": True}, {}, "restored"),
        ("scheduled", {"is_cancelled": True, "is_opaque": True, "is_future": True}, {}, "revoked"),
        ("queued", {}, {"revoked": ["id"]}, "revoked"),
        ("queued", FINISHED_MEMBER, {}, "finished"),
        ("queued", FINISHED_MEMBER, INTACT, "finished"),
        ("queued", FINISHED_MEMBER, NO_RESULTS, "restored"),
        ("queued", FINISHED_MEMBER, NO_RESULTS | INTACT, "restored"),
        ("queued", FINISHED_MEMBER, NO_RESULTS | PURGED, "purged"),
        ("queued", FINISHED_MEMBER | {"is_present": True}, NO_RESULTS, "present"),
        ("queued", FINISHED_MEMBER | {"state": "FAILURE"}, NO_RESULTS | INTACT, "restored"),
        ("queued", FINISHED_MEMBER | {"state": "REVOKED", "is_revoked": True}, NO_RESULTS, "restored"),
        ("queued", FINISHED_MEMBER | {"step_states": [""]}, {}, "restored"),
        ("queued", FINISHED_MEMBER | {"step_states": [""]}, INTACT, "finished"),
        ("queued", FINISHED_MEMBER | {"step_states": ["SUCCESS"]}, {}, "finished"),
        ("queued", {"is_in_chord": True}, NO_RESULTS | INTACT | REPLAYED, "restored"),
        ("queued", {"state": "SUCCESS"}, NO_RESULTS, "finished"),
        ("scheduled", {"is_in_chord": True, "is_future": True}, NO_RESULTS, "scheduled"),
        ("queued", {"is_revoked": True, "is_in_chord": True, "state": "REVOKED"}, {}, "finished"),
        ("scheduled", {"is_revoked": True, "is_in_chord": True, "is_future": True}, {}, "restored"),
        ("queued", {"state": "SUCCESS"}, {}, "finished"),
        ("queued", {"state": "FAILURE"}, {}, "restored"),
        ("queued", {"state": "FAILURE"}, INTACT, "finished"),
        ("queued", {"state": "FAILURE"}, PURGED, "purged"),
        ("queued", {"state": "FAILURE", "is_present": True}, {}, "present"),
        ("set_aside", {"state": "FAILURE"}, {}, "restored"),
        ("queued", {"state": "REVOKED"}, {}, "finished"),
        ("queued", {"state": "RETRY"}, {}, "restored"),
        ("queued", {}, REPLAYED, "restored"),
        ("queued", {}, REPLAYED | INTACT, "replayed"),
        ("queued", {"state": "SUCCESS"}, REPLAYED, "finished"),
        ("queued", {}, PURGED, "purged"),
        ("queued", {}, {"replayed": ["other"], "purged": ["other"]}, "restored"),
        ("scheduled", {}, {}, "restored"),
        ("scheduled", {"is_future": True}, {}, "scheduled"),
        ("scheduled", {"is_future": True}, INTACT, "restored"),
        ("scheduled", {"is_future": True, "has_place": False}, {}, "restored"),
        ("scheduled", {"is_future": True, "is_revoked": True}, {}, "revoked"),
        ("scheduled", {"is_future": True, "is_present": True}, {}, "present"),
        ("scheduled", {"is_future": True, "state": "SUCCESS"}, {}, "restored"),
        ("scheduled", {"is_future": True, "state": "FAILURE"}, {}, "restored"),
        ("scheduled", {"is_future": True, "state": "REVOKED"}, {}, "finished"),
        ("scheduled", {"is_future": True, "state": "SUCCESS"}, INTACT, "finished"),
        ("scheduled", {"is_future": True}, PURGED, "restored"),
        ("scheduled", {"is_future": True}, REPLAYED, "restored"),
        ("scheduled", {"is_future": True}, PURGED | INTACT, "purged"),
        ("set_aside", {}, {}, "set_aside"),
        ("set_aside", {"has_place": False}, {}, "restored"),
        ("dead_letters", {}, {}, "doubtful"),
        ("dead_letters", {}, INTACT | ONLY_LETTERS, "doubtful"),
        ("dead_letters", {"is_present": True}, {}, "present"),
        ("dead_letters", {"state": "SUCCESS"}, {}, "doubtful"),
        ("dead_letters", {"state": "SUCCESS"}, INTACT, "doubtful"),
        ("dead_letters", {"state": "FAILURE"}, {}, "doubtful"),
        ("dead_letters", {}, REPLAYED, "doubtful"),
        ("dead_letters", {"state": "FAILURE"}, REPLAYED, "doubtful"),
        ("dead_letters", {"state": "SUCCESS"}, REPLAYED, "doubtful"),
        ("dead_letters", {}, REPLAYED | INTACT, "replayed"),
        ("dead_letters", {}, {"replayed": ["key"]} | INTACT, "replayed"),
        ("dead_letters", {}, PURGED, "purged"),
        ("dead_letters", {}, PURGED | ONLY_LETTERS, "dead_letters"),
        ("dead_letters", {}, REPLAYED | PURGED | ONLY_LETTERS | INTACT, "doubtful"),
        ("dead_letters", {}, REPLAYED | PURGED, "purged"),
        ("queued", {"state": "FAILURE"}, REPLAYED | PURGED, "purged"),
    ],
)
def test_restore_decision_matches_the_table_of_cases(kind, facts, situation, decision):
    assert decide(Saved(kind, ("id", "key"), **facts), Situation(**situation)) == decision


@pytest.mark.parametrize(
    ("result", "state"),
    [
        ({"status": "SUCCESS", "date_done": "1970-01-01T00:01:40+00:00"}, "SUCCESS"),
        ({"status": "SUCCESS", "date_done": "1970-01-01T00:01:40"}, "SUCCESS"),
        ({"status": "SUCCESS", "date_done": "1970-01-01T01:01:39+01:00"}, ""),
        ({"status": "STARTED", "date_done": None}, ""),
        (None, ""),
    ],
)
def test_result_older_than_the_backup_is_ignored(result, state):
    assert state_since(result, 100) == state


@pytest.mark.parametrize(
    ("headers", "body", "expected"),
    [
        ({"group": "id"}, b'[[], {}, {"chord": {"task": "total"}}]', True),
        ({"group": "id"}, b'[[], {}, {"chord": null}]', False),
        ({"group": None}, b'[[], {}, {"chord": null, "chain": [{"options": {"chord": {"task": "total"}}}, {"options": {}}]}]', True),
        ({"group": None}, b'[[], {}, {"chord": null, "chain": [{"options": {}}]}]', False),
        ({"group": None}, b"[[], {}, null]", False),
        ({"group": "id"}, b"\x02ciphertext", True),
        ({"group": None}, b"\x02ciphertext", False),
    ],
)
def test_body_shows_whether_a_chord_waits_for_a_task(headers, body, expected):
    assert may_be_in_chord(headers, body) == expected


@pytest.mark.parametrize(
    ("body", "steps"),
    [
        (b'[[], {}, {"chain": [{"options": {"chord": {"task": "total"}, "task_id": "c"}}, {"options": {"task_id": "b"}}]}]', ["c"]),
        (b'[[], {}, {"chord": {"task": "total"}, "chain": null}]', []),
        (b"\x02ciphertext", []),
    ],
)
def test_body_names_the_later_steps_that_a_chord_counts(body, steps):
    assert chord_steps(body) == steps


@pytest.mark.parametrize(("options", "steps"), [({"chord": {"task": "total"}}, ["d"]), ({}, [])])
def test_outer_chord_is_found_in_the_body_of_a_later_chord(options, steps):
    header = [{"options": {"chord": {"task": "d"}, "task_id": "b"}}]
    step = {"subtask_type": "chord", "options": {}, "kwargs": {"header": header, "body": {"options": {"task_id": "d"} | options}}}

    assert chord_steps(json.dumps([[], {}, {"chain": [step]}]).encode()) == steps
