"""Requests of a web server wait for the same result, and reuse each other's result backend. test_oldest_celery.py repeats these tests."""

import pytest

REQUESTS = """
import sys
if sys.argv[1] == "gevent":
    from gevent import monkey
    monkey.patch_all()
import gc, threading, time
from concurrent.futures import ThreadPoolExecutor
from celery.exceptions import TimeoutError
from celery.result import ResultSet
from shop import app

def request(function, id):
    with ThreadPoolExecutor(1) as thread:
        backend, value = thread.submit(lambda: (app.backend, function(id))).result()
    # A greenlet releases its backend after `join` has returned.
    time.sleep(0.1)
    gc.collect()
    backends.append(backend)
    return value

def give_up(id):
    try:
        app.AsyncResult(id).get(timeout=0.1)
    except TimeoutError:
        pass

def finish(id):
    left.clear()
    gc.collect()
    store.store_result(id, id, "SUCCESS")

def finish_soon(id):
    threading.Timer(0.3, finish, [id]).start()

def wait(id):
    finish_soon(id)
    return app.AsyncResult(id).get(timeout=10)

def wait_for_set(id):
    finish_soon(id)
    return ResultSet([app.AsyncResult(id)]).join_native(timeout=10)[0]

def call_back(id):
    app.AsyncResult(id).then(lambda result: called.append(result.id))

store, backends, left, called = app.backend, [], [], []
request(give_up, "expired")
print(request(wait, "expired"))
request(give_up, "member")
print(request(wait_for_set, "member"))
print(request(lambda id: give_up(id) or wait(id), "retried"))
# The earlier request's result is garbage collected during the wait.
request(lambda id: left.append(app.AsyncResult(id)), "collected")
print(request(wait, "collected"))
request(call_back, "promised")
print(request(wait, "promised"))
assert len(set(backends)) < len(backends), "No backend was reused"
print(called)
"""


@pytest.mark.parametrize(("server", "called"), [("threads", []), ("gevent", ["promised"])])
def test_second_wait_for_an_id_gets_the_result(site, redis_url, server, called):
    site.write("from celery import Celery\napp = Celery('shop')")
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    site.environment["CELERY_LOADER"] = "celery_platform.producer:Loader"

    lines = site.run("python", "-c", REQUESTS, server, timeout=240).stdout.splitlines()

    assert lines == ["expired", "member", "retried", "collected", "promised", str(called)]
