"""The facts that a restore of RabbitMQ's backup collects about each task, and the dead letters that it stores."""

import base64
import time
from types import SimpleNamespace

import amqp
import pytest
from celery import Celery

from celery_platform._core import recovery_rules as rules
from celery_platform._operations import recovery


@pytest.fixture
def app(tmp_path):
    made = Celery(set_as_current=False, broker="memory://", backend=f"db+sqlite:///{tmp_path}/results")
    made.conf.task_default_queue = "default"
    return made


@pytest.fixture
def restore(app, monkeypatch):
    """Return a function that restores lines, and returns the decisions and the new dead letters."""
    monkeypatch.setattr(recovery, "stored_revokes", lambda *_: {})
    monkeypatch.setattr(recovery, "revoke_store", lambda *_: None)
    monkeypatch.setattr(recovery, "_ids_in_redis", lambda *_: ())
    monkeypatch.setattr(recovery.transfer, "deliver", lambda *_: None)

    def run(lines, present=(), **situation):
        letters = []
        store = SimpleNamespace(each=list, add=letters.append)
        restoring = recovery.Restore(app, store, None, rules.Situation(**situation), present)
        restoring.run(lines)
        return restoring.added + restoring.skipped, letters

    return run


def task(id="id", queue="default", **headers):
    message = amqp.Message(b"[[], {}, {}]", content_type="application/json", application_headers={"id": id, "task": "job", **headers})
    properties = base64.b64encode(message._serialize_properties()).decode()
    return rules.line(rules.QUEUED, queue=queue, properties=properties, body=base64.b64encode(message.body).decode())


@pytest.mark.parametrize("zone", ["UTC", "Asia/Tokyo", "America/Lima"])
@pytest.mark.parametrize(("backup_age", "decision"), [(600, "finished"), (-600, "restored")])
def test_only_a_result_since_the_backup_skips_a_task(app, restore, zone, backup_age, decision):
    app.conf.timezone = zone
    app.backend.mark_as_failure("id", KeyError())

    assert restore([task()], taken=time.time() - backup_age)[0] == {decision: 1}
