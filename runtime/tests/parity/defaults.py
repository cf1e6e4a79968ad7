"""An application that sets nothing, and so gets every default that the runtime changes."""

import os
import signal
import time

from celery import Celery, chord
from celery.contrib.abortable import AbortableAsyncResult, AbortableTask
from probe import attempt, note, notes, outcome, wait, worker

SITE = {"ci": ["redis"]}
app = Celery("defaults")


@app.task(bind=True)
def queue(self):
    return self.request.delivery_info["routing_key"]


@app.task(bind=True)
def own_state(self):
    return self.AsyncResult(self.request.id).state


@app.task(bind=True, track_started=False)
def untracked(self):
    return self.AsyncResult(self.request.id).state


@app.task(bind=True, track_started=True)
def tracked(self):
    return [self.AsyncResult(self.request.id).state, sorted(self.AsyncResult(self.request.id).info)]


@app.task(bind=True, base=AbortableTask)
def abortable(self):
    return self.is_aborted()


@app.task(bind=True, ignore_result=True)
def unstored(self):
    note("unstored", self.AsyncResult(self.request.id).state)


@app.task
def dies(subject):
    note(subject)
    os.kill(os.getpid(), signal.SIGKILL)


@app.task(acks_late=False)
def dies_early(subject):
    dies(subject)


@app.task
def hangs():
    note("hangs")
    time.sleep(60)


@app.task
def total(numbers):
    return len(numbers)


def states_before_the_wait():
    result, seen = total.delay([]), []
    for state in ("FIRST", "LATEST"):
        app.backend.store_result(result.id, None, state)

    def finish_after_latest(meta):
        seen.append(meta["status"])
        if meta["status"] == "LATEST":
            app.backend.store_result(result.id, 0, "SUCCESS")

    result.get(timeout=60, on_message=finish_after_latest)
    # Celery does not pass on a final state that its own first read finds.
    return [state for state in seen if state != "SUCCESS"]


def run():
    yield "states for on_message", states_before_the_wait()
    aborted = abortable.delay()
    AbortableAsyncResult(aborted.id, app=app).abort()
    app.backend.store_result("flagged", None, "CANCELLED")
    flagged = own_state.apply_async(task_id="flagged")
    revoked = own_state.apply_async(expires=-1)
    with worker("--concurrency=1"):
        yield "default queue", outcome(queue.delay())[1]
        yield "state while running", outcome(own_state.delay())[1]
        yield "state with track_started=False", outcome(untracked.delay())[1]
        yield "state with track_started=True", outcome(tracked.delay())[1]
        yield "task aborted before its start", outcome(aborted)
        yield "custom state stored before the start", outcome(flagged)
        yield "expired task", revoked.state
        unstored.delay()
        yield "state with ignore_result", notes("unstored", 1)
        yield "process killed", outcome(dies.delay("late"))
        yield "runs of a task that kills its process", len(notes("late"))
        yield "process killed, acks_late=False", [outcome(dies_early.delay("early")), len(notes("early"))]
        hanging = hangs.delay()
        notes("hangs", 1)
        hanging.revoke(terminate=True)
        yield "terminated task", outcome(hanging)
        yield "chord", outcome(chord([queue.s(), queue.s()])(total.s()))
        yield "runs of the terminated task", len(notes("hangs"))
        yield "undeclared queue", attempt(lambda: bool(queue.apply_async(queue="other")))
        stats = wait("statistics", app.control.inspect(timeout=5, limit=1).stats)["one@probe"]
        yield "prefetch count", stats["prefetch_count"]
        yield "tasks per process", stats["pool"]["max-tasks-per-child"]
        yield "time limits", stats["pool"]["timeouts"]
