"""An application that runs on plain Celery and on the platform, and records each run. As a script, it is a producer with the old settings.

OLD names a JSON file with plain Celery's settings. RECORDS names the directory for the files `ran` and `accepted`.
FAULT makes the application fail on the platform, at its `import` or at a worker's `start`.
"""

import json
import os
import sys
import time
from pathlib import Path

from celery import Celery, chord, signals
from kombu.exceptions import OperationalError

RECORDS = Path(os.environ.get("RECORDS", "/var/lib/celery/shop"))

app = Celery("shop")
if "OLD" in os.environ:
    app.conf.update(json.loads(Path(os.environ["OLD"]).read_text()))
elif os.environ.get("FAULT") == "import":
    raise KeyError("SECRET_KEY")
elif os.environ.get("FAULT") == "start":
    signals.celeryd_after_setup.connect(lambda **_: os._exit(78), weak=False)


@signals.worker_shutting_down.connect
def note_shutdown(**_):
    if "OLD" in os.environ:
        (RECORDS / "stopping").touch()


def record(name, text):
    with (RECORDS / name).open("a") as file:
        file.write(f"{text}\n")


@app.task(name="shop.note", bind=True)
def note(self, due=0):
    record("ran", self.request.id + ("-too-early" if time.time() < due else ""))
    return 1


@app.task(name="shop.total", bind=True)
def total(self, numbers):
    record("ran", self.request.id)
    return sum(numbers)


@app.task(name="shop.hold", bind=True)
def hold(self, path):
    """Run until five seconds after a file appears."""
    record("held", self.request.id)
    while not os.path.exists(path):
        time.sleep(0.2)
    time.sleep(5)
    record("ran", self.request.id)
    return 1


@app.task(name="shop.tick", ignore_result=True)
def tick():
    pass


def send(countdown=0, **options):
    """Send a task, and return its ID."""
    result = note.apply_async((time.time() + countdown,), **options | ({"countdown": countdown} if countdown else {}))
    record("accepted", result.id)
    return result.id


def send_chord():
    """Send a chord with one header task in `celery` and two in `mail`, and return the ID of its body."""
    result = chord([note.s().set(queue=queue) for queue in ("celery", "mail", "mail")])(total.s())
    for part in (result, *result.parent.results):
        record("accepted", part.id)
    return result.id


def send_backlog():
    """Send 20 tasks with all priorities to `mail`, and return their IDs."""
    return [send(queue="mail", priority=number % 10) for number in range(20)]


def send_hold(path):
    record("accepted", id := hold.delay(path).id)
    return id


def send_revoked(queue):
    """Send a task that must never run, and return its ID."""
    id = note.apply_async(queue=queue).id
    assert app.control.revoke(id, reply=True, limit=1, timeout=60)
    return id


def revoked():
    """Return the IDs that a worker has on its list of revoked tasks."""
    return next(iter(app.control.inspect(limit=1, timeout=60).revoked().values()))


def keep_sending(stop_file, countdown):
    """Send a task every second until a file appears. Every other task has a countdown."""
    number = 0
    while not os.path.exists(stop_file):
        number += 1
        try:
            send(countdown * (number % 2))
        except (OperationalError, *app.backend.connection_errors, *app.connection().connection_errors, RuntimeError) as error:
            record("refused", repr(error)[:200])
        time.sleep(1)


def results(ids):
    """Return the stored result of each task, or None."""
    return [app.backend.get_task_meta(id)["result"] for id in ids]


if __name__ == "__main__":
    function, arguments = json.load(sys.stdin)
    print(json.dumps(globals()[function](*arguments)))
