"""Results and pickles contain Python names that have moved. The samples were written by version 0.2.0 (ce70bec)."""

import pickle

import pytest
from celery import Celery

from celery_platform._brokers.errors import Unconfirmed
from celery_platform._serialization import encryption
from celery_platform._serialization.result_binding import BindingBackend
from celery_platform.exceptions import TaskExited
from support.encryption import OLD, forget_serializer, keys, settings

__all__ = ["forget_serializer"]

EXCEPTIONS = [
    pytest.param(
        TaskExited("SystemExit(3)"),
        '{"exc_type": "TaskExited", "exc_message": ["SystemExit(3)"], "exc_module": "celery_platform.guards"}',
        b"ccelery_platform.guards\nTaskExited\np0\n(VSystemExit(3)\np1\ntp2\nRp3\n.",
        id="TaskExited",
    ),
    pytest.param(
        Unconfirmed("0 of 1 replicas"),
        '{"exc_type": "Unconfirmed", "exc_message": ["0 of 1 replicas"], "exc_module": "celery_platform.redis_transport"}',
        b"ccelery_platform.redis_transport\nUnconfirmed\np0\n(V0 of 1 replicas\np1\ntp2\nRp3\n.",
        id="Unconfirmed",
    ),
]
#: `AsyncResult("paid")` of an application with encryption.
PICKLED_RESULT = (
    b"ccelery.app.base\n_unpickle_appattr\np0\n(VAsyncResult\np1\n(Vpaid\np2\nccelery_platform.serialization\n_unpickled\np3\n"
    b"(ccelery.backends.cache\nCacheBackend\np4\n(t(dp5\nVbackend\np6\nVmemory:///\np7\nsVexpires\np8\nI86400\nsVoptions\np9\n"
    b"(dp10\nstp11\nRp12\nNNNtp13\ntp14\nRp15\n."
)


@pytest.fixture
def app():
    return Celery("shop", backend="cache+memory://")


@pytest.mark.parametrize(("error", "as_json", "as_pickle"), EXCEPTIONS)
def test_stored_exception_opens_as_its_class(app, error, as_json, as_pickle):
    from_json = app.backend.exception_to_python(app.backend.decode(as_json))
    for opened in (from_json, pickle.loads(as_pickle)):
        assert type(opened) is type(error)
        assert opened.args == error.args


@pytest.mark.parametrize(("error", "as_json", "as_pickle"), EXCEPTIONS)
def test_exception_is_still_stored_under_its_old_name(app, error, as_json, as_pickle):
    assert app.backend.encode(app.backend.prepare_exception(error)) == as_json
    assert pickle.dumps(error, protocol=0) == as_pickle


def test_pickled_async_result_reads_its_encrypted_value(app):
    encryption.install(app, settings(encryption="on", encryption_keys=keys(OLD)))
    app.backend.store_result("paid", 42, "SUCCESS")
    result = pickle.loads(PICKLED_RESULT)
    assert isinstance(result.backend, BindingBackend)
    assert result.result == 42
