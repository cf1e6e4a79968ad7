"""The cases of generated.py in an application with settings for all tasks, through an outage of the result backend and a takeover.

Only the runtime's side is disturbed. The first wave of cases meets the outage, and the second consists of chords that overlap.
test_generated_outages.py chooses PROBE_CONDITIONS, and stops and starts the backend when the notes on `backend` ask for that.
"""

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import generated
from celery import signals, states
from generated import CHOICES, DISCARDED, LIMIT_OPTIONS, QUICK_ENDS, app, await_idle_worker, command, generate, id_of, waiting_messages
from probe import note, notes, wait, worker

CONDITIONS = json.loads(os.environ["PROBE_CONDITIONS"])
IS_DISTURBED = "PROBE_OUTCOME_QUEUE" in os.environ
PROCESSES = 8
QUEUE = "routed" if CONDITIONS["routes"] else "default"
#: Seconds for which runs meet a backend that is down.
OUTAGES = {"short": 2, "long": 4}
#: Replaces the runtime's constant in a long outage, which thereby outlasts the wait of failed runs.
ERRBACK_WAIT = 1
#: Seconds within which a busy worker must store the outcomes, once the backend is back. Only a failure reaches it.
PATIENCE = 45
CALLS = [*CHOICES["call"], "revoked in advance"]
#: A run that reports a state waits for the backend. Too many such runs would keep all other cases from meeting the outage.
FIRST_WAVE = CHOICES | {"call": CALLS, "report": CHOICES["report"] + [None] * 15, "end": CHOICES["end"] + ["raise"] * 6}
SECOND_WAVE = CHOICES | {
    "call": ["usual"] * 10 + CALLS,
    "end": ["return"] * 8 + QUICK_ENDS,
    "place": ["chord"] * 10 + CHOICES["place"],
    "earlier_use": [None],
}
FIRST_COUNT, SECOND_COUNT = 40, 60


# --- The application's settings ---


def is_known(name):
    """Return whether plain Celery has a task too."""
    return name in generated.TASKS or name in ("step", "earlier", "inline", "idle", "backlog") or name.startswith("celery.")


def note_foreign(hook, name):
    if not is_known(name) and "PROBE_FOLDER" in os.environ:
        note("foreign", f"{hook}: {name}")


class OwnRateLimits:
    """Gives each known task a limit of its own, so that the default limit holds up no case."""

    def annotate(self, task):
        return {"rate_limit": "1000/s"} if is_known(task.name) else None


def after_return(task, *_):
    note_foreign("annotation", task.name)


def route(name, *_, **__):
    note_foreign("router", name)
    return {"queue": QUEUE}


def mark_as_sent(sender, headers, **_):
    """Store a state for each new task, so that PENDING means unknown. This is a common recipe."""
    note_foreign("before_task_publish", sender)
    if not (headers.get("ignore_result") or headers.get("retries")) or not is_known(sender):
        app.backend.store_result(headers["id"], None, "SENT")


def note_published(sender, **_):
    note_foreign("after_task_publish", sender)


app.conf.update(worker_prefetch_multiplier=CONDITIONS["prefetch"], task_acks_late=CONDITIONS["acks_late"])
annotations = []
if CONDITIONS["rate_limit"]:
    app.conf.task_default_rate_limit = "1/m"
    annotations.append(OwnRateLimits())
if CONDITIONS["annotations"]:
    annotations.append({"*": {"after_return": after_return, "acks_on_failure_or_timeout": True}})
app.conf.task_annotations = annotations
if CONDITIONS["routes"]:
    app.conf.task_routes = [route]
if CONDITIONS["publish_signals"]:
    signals.before_task_publish.connect(mark_as_sent)
    signals.after_task_publish.connect(note_published)


# --- The worker's part in the disturbances ---


@signals.worker_init.connect
def shorten_errback_wait(**_):
    if IS_DISTURBED and CONDITIONS["outage"] == "long":
        sys.modules["celery_platform._results.storing"].ERRBACK_WAIT = ERRBACK_WAIT


@signals.worker_init.connect
def keep_connections_from_new_processes(**_):
    """With PyMySQL, a new pool process closes the connection of plain Celery's main process, which then exits."""
    if generated.USES_DJANGO and not IS_DISTURBED:
        os.register_at_fork(before=sys.modules["django.db"].connections.close_all)


def is_held(case):
    """Return whether a case's run waits for the outage to begin. A time limit would end that wait."""
    return case["call"] not in DISCARDED and case["end"] not in LIMIT_OPTIONS


def await_outage(task, case):
    if IS_DISTURBED and is_held(case) and not notes("down"):
        note("held")
        notes("down", 1)


generated.Observed.before_end = await_outage


@signals.task_postrun.connect
def note_end(task, task_id, state, **_):
    # A later use of the ID can replace the state of the task `earlier`.
    is_final = state in states.READY_STATES and task.name in ("step", *generated.TASKS)
    if is_final and not (task.ignore_result or task.request.ignore_result):
        note("ended", task_id)


@app.task(name="backlog", ignore_result=True)
def backlog():
    if not notes("enough"):
        time.sleep(1)
    note("backlog")


# --- The client ---


def can_be_compared(case):
    """Return whether the manual promises an undisturbed result for a case of the first wave."""
    if case["end"] in LIMIT_OPTIONS and (case["report"] or case["task"] == "tracked"):
        # A report, or a STARTED that the task requests, waits for the backend, and so beyond the time limit.
        return False
    if case["end"] == "ignore":
        # STARTED is withdrawn only while the backend is available.
        return False
    is_ignored = "ignoring" in case["task"] or case["call"] == "ignoring"
    if is_ignored and case["earlier_use"] and case["end"].startswith("retry and"):
        # The next run can overtake a RETRY that waits in the broker. As it stores nothing, its chord then reads the earlier result.
        return False
    # A worker that is shutting down accepts no commands.
    return not (case["end"] == "terminate" and CONDITIONS["takeover"] == "during the outage")


def begin_outage(cases):
    # All processes are held, because a write that the outage cuts off may be repeated, with all its consequences.
    notes("held", min(PROCESSES, sum(map(is_held, cases))))
    note("backend", "down")
    notes("backend is", 1)
    if generated.USES_DJANGO:
        sys.modules["django.db"].connections.close_all()
    note("down")


class Backlog:
    """Keeps more tasks waiting than a worker prefetches."""

    sent = 0

    def fill(self):
        while self.sent - len(notes("backlog")) < (CONDITIONS["prefetch"] + 2) * PROCESSES:
            backlog.delay()
            self.sent += 1


def recover_under_load():
    """Bring the backend back beside a steady backlog. Return the IDs of the finished tasks whose states are then not stored in time."""
    load = Backlog()
    load.fill()
    unstored = set(notes("ended"))
    note("backend", "up")
    wait("the result backend", lambda: load.fill() or len(notes("backend is")) == 2)
    deadline = time.monotonic() + PATIENCE
    while unstored and time.monotonic() < deadline:
        load.fill()
        time.sleep(0.3)
        unstored = {task_id for task_id in unstored if generated.stored(task_id)[0] not in states.READY_STATES}
    note("enough")
    return sorted(unstored)


def disturb(cases, one, start_two):
    """Take the backend down and up again, and let the worker `two` take over. Return the IDs of `recover_under_load`."""
    is_simultaneous = CONDITIONS["takeover"] == "during the outage"
    begin_outage(cases)
    with ThreadPoolExecutor() as pool:
        # On a busy machine, the start would otherwise prolong the outage until the runs that wait give up.
        starting = pool.submit(start_two) if is_simultaneous else None
        time.sleep(OUTAGES[CONDITIONS["outage"]])
        if is_simultaneous:
            one.process.terminate()
        late = recover_under_load()
    if is_simultaneous:
        starting.result()
    else:
        await_idle_worker()
        one.process.terminate()
        start_two()
    assert one.process.wait(generated.TIMEOUT) == 0, one.log()
    # Redis drops the commands for a new worker until its subscription is complete.
    wait("a reply from the new worker", lambda: app.control.ping(["two@probe"]))
    return late


def run():
    seed = os.environ["PROBE_SEED"]
    first = generate(f"{seed} first", FIRST_COUNT, FIRST_WAVE, accepts=can_be_compared)
    second = generate(f"{seed} second", SECOND_COUNT, SECOND_WAVE, first=FIRST_COUNT)
    generated.migrate()
    with ExitStack() as workers:

        def start(name):
            return workers.enter_context(worker(f"--concurrency={PROCESSES}", f"--queues={QUEUE}", name=name))

        one = start("one")
        generated.use_ids(first)
        await_idle_worker()
        command("revoke", ["none", *(id_of(case) for case in first + second if case["call"] == "revoked in advance")])
        generated.send_together(first, QUEUE)
        late = disturb(first, one, partial(start, "two")) if IS_DISTURBED else []
        generated.send_together(second, QUEUE)
        if IS_DISTURBED and not late:
            wait("the waiting outcomes", lambda: not waiting_messages(os.environ["PROBE_OUTCOME_QUEUE"]))
        await_idle_worker("two@probe" if IS_DISTURBED else "one@probe")
        application = {"waiting messages": waiting_messages(QUEUE), "states that were not stored in time": late}
    yield "application", application | {"hooks that saw an unknown task": sorted(set(notes("foreign")))}
    seen = generated.observations(first + second)
    for case in first + second:
        yield json.dumps(case), seen[case["number"]]
