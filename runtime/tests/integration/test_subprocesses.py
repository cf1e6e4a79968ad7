"""The subprocesses of a prefork task that is killed."""

import json
import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from support.sites import wait_for

SHOP = """
import json, os, subprocess, time
from celery import Celery
from celery.exceptions import SoftTimeLimitExceeded

app = Celery("shop")
SLEEP = ["/bin/sleep", "300"]

def record(name, **values):
    with open("partial", "w") as file:
        json.dump(values, file)
    os.rename("partial", name)

def state(pid):
    try:
        return open(f"/proc/{pid}/stat").read().split()[2]
    except OSError:
        return "Z"

@app.task(name="leave")
def leave():
    record("left", left=subprocess.Popen(SLEEP).pid)

@app.task(name="convert")
def convert():
    if os.path.exists("started"):
        return record("again", child=state(json.load(open("started"))["child"]))
    pids = {
        "pool": os.getpid(),
        "detached": subprocess.Popen(SLEEP, start_new_session=True).pid,
        "grouped": subprocess.Popen(SLEEP, process_group=0, env={}).pid,
        "orphan": int(subprocess.check_output("trap '' TERM; sleep 300 > /dev/null & echo $!", shell=True)),
    }
    # On an exception, this block waits for the child.
    with subprocess.Popen(SLEEP) as child:
        try:
            record("started", child=child.pid, **pids)
            time.sleep(300)
        except SoftTimeLimitExceeded:
            time.sleep(4)
            record("survived", child=state(child.pid))
            child.kill()
"""


def is_running(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().split()[2] != "Z"
    return False


@pytest.fixture
def read(site, redis_url):
    """Return a function that waits for a task's record. The recorded subprocesses are killed after the test."""
    site.set(broker_url=f"{redis_url}/0", queues='["default"]')
    site.write(SHOP)
    pids = {}

    def read(name):
        wait_for(name, (site.folder / name).exists, why=site.log)
        record = json.loads((site.folder / name).read_text())
        pids.update({kind: pid for kind, pid in record.items() if isinstance(pid, int) and kind != "pool"})
        return record

    yield read
    for pid in filter(is_running, pids.values()):
        os.kill(pid, signal.SIGKILL)


@pytest.mark.parametrize("cause", ["time limit", "terminate", "death"])
@pytest.mark.promise("It is killed while its subprocesses run")
def test_killed_task_takes_only_its_own_attached_subprocesses(site, read, cause):
    app = site.producer()
    with site.worker("--without-mingle"):
        app.send_task("leave")
        id = app.send_task("convert", time_limit=3 if cause == "time limit" else None).id
        pids = read("left") | read("started")
        if cause == "terminate":
            app.control.revoke(id, terminate=True)
        elif cause == "death":
            os.kill(pids["pool"], signal.SIGKILL)
            assert read("again") == {"child": "Z"}

        def running():
            return {kind for kind, pid in pids.items() if is_running(pid)}

        wait_for("the kills", lambda: running() == {"left", "detached"}, why=lambda: f"{running()}\n{site.log()}")


@pytest.mark.slow
def test_task_that_survives_a_signal_keeps_its_subprocesses(site, read):
    app = site.producer()
    with site.worker("--without-mingle"):
        id = app.send_task("convert").id
        read("started")
        app.control.revoke(id, terminate=True, signal="SIGUSR1")

        assert read("survived") == {"child": "S"}
