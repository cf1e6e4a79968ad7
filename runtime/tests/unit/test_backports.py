"""Patches of Celery keep its calling conventions, and the application's own settings."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from celery import Celery
from kombu import Exchange, Queue
from redis.exceptions import ConnectionError, ResponseError

from celery_platform._compat import celery54_delays
from celery_platform._results import redis_chords, retries


@pytest.mark.parametrize(("kind", "delayed"), [("topic", True), ("direct", False)])
def test_celery_5_4_delays_a_naive_eta_except_to_a_direct_exchange(kind, delayed):
    app = Celery(set_as_current=False)
    app.amqp.send_task_message = lambda producer, name, message, exchange, routing_key, queue: routing_key
    celery54_delays.install(app)
    eta = (datetime.now(UTC) + timedelta(seconds=1500)).replace(tzinfo=None).isoformat()
    queue = Queue("work", Exchange("work", type=kind), routing_key="work")
    key = app.amqp.send_task_message(None, "task", SimpleNamespace(headers={"eta": eta}), queue=queue)
    assert key.startswith("0." * 17 + "1.") if delayed else key is None


@pytest.mark.parametrize(
    ("own", "expected"),
    [({}, (True, 20)), ({"result_backend_max_retries": 2}, (True, 2)), ({"result_backend_always_retry": False}, (False, float("inf")))],
)
def test_retry_settings_of_the_application_are_kept(own, expected):
    app = Celery(backend="redis://127.0.0.1:1", set_as_current=False)
    app.conf.update(own)
    retries.enable_retries(app.backend)
    assert (app.backend.always_retry, app.backend.max_retries) == expected
    assert app.backend.exception_safe_to_retry(ConnectionError())
    assert not app.backend.exception_safe_to_retry(ResponseError("unknown command"))


def test_chords_are_extended_once_per_process():
    app = Celery(backend="redis://127.0.0.1:1", set_as_current=False)
    redis_chords.install()
    redis_chords.install()
    assert type(app.backend).__mro__.count(redis_chords.ChordBackend) == 1
