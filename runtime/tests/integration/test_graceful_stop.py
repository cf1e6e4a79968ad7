"""A graceful stop runs no task twice."""

import os
import signal

import pytest

from support.graceful_stop import assert_finished_tasks_are_acknowledged
from support.sites import wait_for
from support.targets import only_in_test_all

APPLICATION = """
import os
from celery import Celery, signals

app = Celery("shop")

@signals.worker_process_init.connect
def record_process(**_):
    with open("pid", "w") as file:
        print(os.getpid(), file=file)

@app.task(name="note")
def note():
    open("ran", "a").write("ran\\n")
"""


@pytest.mark.parametrize("broker", ["redis", pytest.param("rabbitmq", marks=only_in_test_all)])
def test_task_that_starts_during_the_stop_is_acknowledged(site, request, broker):
    site.write(APPLICATION)
    if broker == "redis":
        site.set(broker_url=f"{request.getfixturevalue('redis_url')}/0", queues='["default"]', key_prefix="shop:")
    else:
        site.set(broker_url=request.getfixturevalue("rabbitmq")[0], queues='["default"]')
        site.secret(broker_password="guest")
    app, recorded = site.producer(), site.folder / "pid"
    with site.worker("--queues=default") as worker:
        process = int(wait_for("the pool process", lambda: recorded.exists() and recorded.read_text()))
        os.kill(process, signal.SIGSTOP)
        try:
            app.send_task("note")
            wait_for("the delivery", lambda: "received" in site.log())
            # The event loop has written the task to the process by the time that it replies.
            wait_for("a reply", lambda: app.control.ping(timeout=5, limit=1))
            worker.terminate()
            wait_for("the stop", lambda: "Warm shutdown" in site.log())
            wait_for("the event loop to end", lambda: not app.control.ping(timeout=0.5, limit=1))
        finally:
            os.kill(process, signal.SIGCONT)
        assert worker.wait(60) == 0
    assert (site.folder / "ran").read_text() == "ran\n"
    with app.connection_for_read() as connection:
        assert connection.default_channel.basic_get("default") is None


@pytest.mark.promise("The worker is killed during a graceful stop")
@pytest.mark.parametrize("limited", ["redis", pytest.param("rabbitmq", marks=only_in_test_all)], indirect=True)
@pytest.mark.parametrize("pool", ["threads", *(pytest.param(pool, marks=only_in_test_all) for pool in ("prefork", "gevent"))])
def test_tasks_that_finish_during_the_stop_are_acknowledged(limited, pool, request):
    assert_finished_tasks_are_acknowledged(limited, pool, request)
