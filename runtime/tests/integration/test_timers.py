"""The main process of a prefork pool frees the timers of finished tasks, and keeps the others."""

from support.sites import wait_for

APPLICATION = """
from celery import Celery
from celery.signals import worker_ready
from kombu.asynchronous import get_event_loop

app = Celery("shop")

def note(name, text):
    with open(name, "a") as file:
        print(text, file=file)

@app.task(name="quick", ignore_result=True)
def quick():
    note("finished", "")

@worker_ready.connect
def count_timers(**_):
    timer = get_event_loop().timer
    timer.call_repeatedly(0.1, lambda: note("timers", len(timer)))
"""


def test_finished_tasks_leave_no_timers_and_other_timers_keep_running(site, redis_url):
    site.write(APPLICATION)
    site.set(broker_url=f"{redis_url}/0", queues='["default"]')
    app, finished, timers = site.producer(), site.folder / "finished", site.folder / "timers"
    for _ in range(500):
        app.send_task("quick", ignore_result=True)
    with site.worker("--without-mingle"):
        wait_for("all tasks", lambda: finished.exists() and len(finished.read_text()) == 500 and timers.exists(), 120)
        counted = len(timers.read_text().split())
        wait_for("further counts", lambda: len(timers.read_text().split()) > counted + 2)
    assert max(map(int, timers.read_text().split())) < 300
