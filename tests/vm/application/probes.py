"""Tasks that record their progress in a file that survives a power cut."""

import os
import time

from celery import Celery, current_task
from celery.exceptions import SoftTimeLimitExceeded

app = Celery("probes")


def record(event):
    with open(os.environ["RUNS"], "a") as file:
        file.write(f"{current_task.request.id} {event}\n")
        file.flush()
        os.fsync(file.fileno())


@app.task
def work(seconds=0):
    time.sleep(seconds)
    record("finished")


@app.task(bind=True)
def allocate_once(self, mebibytes):
    if self.request.delivery_info.get("redelivered"):
        record("redelivered")
    else:
        record("started")
        data = b"x" * (mebibytes * 2**20)
        record(f"allocated-{len(data)}")


@app.task
def ignore_soft_limit(seconds):
    try:
        record("started")
        time.sleep(seconds)
    except SoftTimeLimitExceeded:
        record("soft-limit")
        time.sleep(seconds)
    record("finished")
