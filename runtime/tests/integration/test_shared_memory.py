"""The processes of a prefork pool share the memory of the imported application."""

import json

from support.sites import wait_for

APPLICATION = """
import gc, json, os, re
from celery import Celery

app = Celery("shop")
# About 40 MiB of objects that the garbage collector tracks.
data = [[] for _ in range(600_000)]

@app.task(name="measure")
def measure():
    gc.collect()
    private = int(re.search(r"Private_Dirty: +(\\d+)", open("/proc/self/smaps_rollup").read())[1]) / 1024
    with open("measured", "a") as file:
        print(json.dumps([os.getpid(), private]), file=file)
"""


def test_first_and_replacement_processes_do_not_copy_the_application(site, redis_url):
    site.may_fork = False
    site.write(APPLICATION)
    site.set(broker_url=f"{redis_url}/0", queues='["default"]')
    app, measured = site.producer(), site.folder / "measured"
    app.send_task("measure")
    app.send_task("measure")
    with site.worker("--max-tasks-per-child=1", "--without-mingle"):
        wait_for("both tasks", lambda: measured.exists() and measured.read_text().count("\n") == 2)
    private = dict(map(json.loads, measured.read_text().splitlines()))
    assert len(private) == 2
    assert max(private.values()) < 30
