"""The facts that a restore of RabbitMQ's backup collects about each task, and the dead letters that it stores."""

import base64
import json
import time
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import amqp
import pytest
from celery import Celery
from click.testing import CliRunner

from celery_platform._core import recovery_rules as rules
from celery_platform._core.revoke_rules import CREATED_HEADER
from celery_platform._dead_letters.store import DocumentStore
from celery_platform._operations import recovery
from celery_platform.cli.commands import dead_letters

FUTURE = "2999-01-01T00:00:00+00:00"


@pytest.fixture
def app(tmp_path):
    made = Celery(set_as_current=False, broker="memory://", backend=f"db+sqlite:///{tmp_path}/results")
    made.conf.task_default_queue = "default"
    return made


@pytest.fixture
def revokes():
    """Return the revokes that restores have stored."""
    return {}


@pytest.fixture
def restore(app, revokes, monkeypatch):
    """Return a function that restores lines, and returns the decisions and the new dead letters."""
    monkeypatch.setattr(recovery, "stored_revokes", lambda *_: {})
    monkeypatch.setattr(recovery, "revoke_store", lambda *_: SimpleNamespace(add=revokes.update))
    monkeypatch.setattr(recovery, "_ids_in_redis", lambda *_: ())
    monkeypatch.setattr(recovery.transfer, "deliver", lambda *_: None)

    def run(lines, present=(), stored=(), dry_run=False, **situation):
        letters = []
        store = SimpleNamespace(each=lambda: stored, add=letters.append)
        restoring = recovery.Restore(app, store, None, rules.Situation(**situation), present)
        restoring.run(lines, dry_run)
        return restoring.added + restoring.skipped, letters

    return run


def task(id="id", queue="default", chord=None, chain=None, **headers):
    body = json.dumps([[], {}, {"chord": chord, "chain": chain}]).encode()
    message = amqp.Message(body, content_type="application/json", application_headers={"id": id, "task": "job", **headers})
    properties = base64.b64encode(message._serialize_properties()).decode()
    return rules.line(rules.QUEUED, queue=queue, properties=properties, body=base64.b64encode(message.body).decode())


@pytest.mark.parametrize("zone", ["UTC", "Asia/Tokyo", "America/Lima"])
@pytest.mark.parametrize(("backup_age", "decision"), [(600, "finished"), (-600, "restored")])
def test_restore_skips_a_task_only_if_its_result_is_newer_than_the_backup(app, restore, zone, backup_age, decision):
    app.conf.timezone = zone
    app.backend.mark_as_failure("id", KeyError())

    assert restore([task()], taken=time.time() - backup_age, is_lost=False)[0] == {decision: 1}


@pytest.mark.parametrize(
    ("lines", "facts", "decisions"),
    [
        ([task(), task()], {}, {"restored": 1, "present": 1}),
        ([task(), task(retries=1)], {}, {"restored": 2}),
        ([task(**{CREATED_HEADER: 1}), task(**{CREATED_HEADER: 2})], {}, {"restored": 2}),
        ([task(), task(retries=1)], {"present": ["id"]}, {"restored": 1, "present": 1}),
        ([task(eta=FUTURE)], {}, {"scheduled": 1}),
        ([task(eta=FUTURE, queue="removed")], {}, {"restored": 1}),
        ([task(eta=FUTURE)], {"revoked": ["id"]}, {"revoked": 1}),
        ([rules.line(rules.REVOKE, revoke='"id"', time=100), task(**{CREATED_HEADER: 50})], {}, {"revoked": 1}),
        ([rules.line(rules.REVOKE, revoke='"id"', time=100), task(**{CREATED_HEADER: 150})], {}, {"restored": 1}),
        ([rules.line(rules.REVOKE, revoke='"id"'), task(group="all")], {}, {"revoked": 1}),
        ([rules.line(rules.REVOKE, revoke='"id"'), task(group="all", chord={"task": "total"})], {}, {"restored": 1}),
        ([task()], {"only_dead_letters": True}, {}),
    ],
)
def test_restore_makes_the_expected_decision_for_each_line(restore, lines, facts, decisions):
    assert restore(lines, **facts)[0] == decisions


@pytest.mark.parametrize(
    ("backend", "has_lost_results", "decision"),
    [
        ("redis://", True, "restored"),
        ("sentinel://", True, "restored"),
        ("shop.Backend+redis://", True, "restored"),
        ("redis://", False, "finished"),
        ("django-db", True, "finished"),
    ],
)
def test_finished_task_of_a_chord_returns_if_the_counts_were_lost(app, restore, backend, has_lost_results, decision):
    app.backend.mark_as_done("id", None)
    # The application keeps the backend that it has created, so no server is needed.
    app.conf.result_backend = backend

    decisions, letters = restore([task(chord={"task": "total"})], is_lost=False, has_lost_results=has_lost_results)

    assert decisions == {decision: 1}
    assert ["that chord may wait" in letter.message for letter in letters].count(True) == decisions["restored"]


def test_finished_chain_step_is_restored_until_the_last_step_of_its_chord_member_finishes(app, restore):
    lines = [task(chain=[{"options": {"chord": {"task": "total"}, "task_id": "last"}}])]

    app.backend.mark_as_done("id", None)
    assert restore(lines)[0] == {"restored": 1}
    app.backend.mark_as_done("last", None)
    assert restore(lines)[0] == {"finished": 1}


def test_only_a_real_restore_stores_tasks_and_revokes(restore, revokes):
    lines = [rules.line(rules.REVOKE, revoke='"later-step"', time=100), task()]

    assert (restore(lines, dry_run=True), revokes) == (({"restored": 1}, []), {})
    assert (len(restore(lines)[1]), revokes) == (1, {'"later-step"': 100})


def test_dead_letter_is_not_mistaken_for_another_with_its_id(app, restore):
    _, templates = restore([task(argsrepr="monday", retries=1), task(argsrepr="tuesday", retries=2)])
    monday, tuesday = (replace(template, reason="failed") for template in templates)
    lines = [rules.line(rules.DEAD_LETTERS, document=DocumentStore(app).write(letter)) for letter in (monday, tuesday)]

    decisions, [added] = restore(lines, stored=[tuesday])

    assert (decisions, added.key) == ({"doubtful": 1, "present": 1}, monday.key)
    assert restore([task()], stored=[tuesday])[0] == {"present": 1}
    assert restore([lines[1], task()], stored=[tuesday])[0] == {"present": 1, "restored": 1}


@pytest.mark.parametrize(
    ("situation", "decision"),
    [
        ({"is_lost": True}, "doubtful"),
        ({"is_lost": False}, "doubtful"),
        ({"is_lost": False, "replayed": ["id"]}, "replayed"),
        ({"is_lost": False, "only_dead_letters": True, "purged": ["id"]}, "dead_letters"),
    ],
)
def test_live_message_with_the_same_id_does_not_hide_a_dead_letter(app, restore, situation, decision):
    _, templates = restore([task(argsrepr="saved", retries=1), task(argsrepr="live", retries=2)])
    saved, live = (replace(template, reason="failed") for template in templates)
    lines = [rules.line(rules.DEAD_LETTERS, document=DocumentStore(app).write(saved))]

    assert restore(lines, present=["id"], **situation)[0] == {decision: 1}
    assert restore(lines, stored=[live], **situation)[0] == {decision: 1}


def test_restored_tasks_keep_their_order_and_have_separate_keys(restore):
    _, letters = restore([task(retries=number) for number in range(3)])

    assert [letter.retries for letter in sorted(letters, key=lambda letter: letter.failed)] == [0, 1, 2]
    assert len({letter.key for letter in letters}) == 3


@pytest.mark.parametrize(("reason", "expected"), [("restored", [2, FUTURE, FUTURE]), ("failed", [0, None, None])])
def test_only_a_restored_task_is_replayed_with_its_retries_and_times(restore, reason, expected):
    _, [letter] = restore([task(retries=2, eta=FUTURE, expires=FUTURE)], is_lost=False)

    headers = replace(letter, reason=reason).to_replay().headers

    assert [headers["retries"], headers["eta"], headers["expires"]] == expected


@pytest.mark.parametrize(("reason", "selected"), [(None, ["new"]), ("restored", ["waiting"]), ("failed", ["saved", "new"])])
def test_replay_all_skips_restored_dead_letters_unless_their_reason_is_given(app, restore, monkeypatch, reason, selected):
    _, [template] = restore([task()])
    saved, new = (replace(template, id=id, reason="failed") for id in ("saved", "new"))
    _, letters = restore([rules.line(rules.DEAD_LETTERS, document=DocumentStore(app).write(saved)), task("waiting")])
    replayed = []
    store = SimpleNamespace(each=lambda _: [*letters, new], replay=lambda ids, _: replayed.extend(ids) or len(ids))
    monkeypatch.setattr(dead_letters, "open_deployment", lambda: nullcontext((app, store)))

    result = CliRunner().invoke(dead_letters.replay, ["--all", "--yes", *(["--reason", reason] if reason else [])])

    assert (result.exit_code, replayed) == (0, selected)
