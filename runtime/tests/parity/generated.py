"""Generated cases of what tasks do, with results in Redis or in `django-db`. No fault is injected.

A case crosses the values of CHOICES. Its observation is everything that the application can see: states, results, runs, handlers,
callbacks and errbacks with their arguments. test_generated.py sets the variables PROBE_SEED, PROBE_CASES and PROBE_RESULTS.
PROBE_DATABASE can replace SQLite with another entry of Django's `DATABASES`.
"""

import json
import os
import random
import re
import time
import uuid
from collections import defaultdict
from contextlib import suppress
from functools import partial

import redis
from celery import Celery, Task, chain, chord, group, signals
from celery.exceptions import Ignore, Retry
from probe import TIMEOUT, note, notes, wait, worker

EXPIRES = 3600
#: Seconds of a time limit. A run must get as far as its report within them, also on a busy machine.
LIMIT = 3
QUICK_ENDS = ["return", "return", "raise", "raise", "ignore", "replace", "replace by a group", "return an object"]
RETRIES = ["retry and return", "retry and raise", "wait for a retry", "report after retry"]
#: A value's frequency is its weight.
CHOICES = {
    "task": ["usual", "usual", "ignoring", "ignoring successes", "autoretrying", "throwing", "tracked"],
    "call": ["usual"] * 5 + ["ignoring", "countdown", "unexpired", "expired", "revoked"],
    "report": [None, None, "PROGRESS", "SUCCESS", "FAILURE"],
    "end": (QUICK_ENDS + RETRIES) * 2 + ["soft limit", "hard limit", "terminate"],
    "place": ["alone", "alone", "chain", "group", "chord", "saved chord", "nested group", "chain in chord", "inner chord", "body"],
    "errback": ["task", "task", "inline", "inline", "failing"],
    "earlier_use": [None, None, None, "SUCCESS", "FAILURE"],
}
TASK_OPTIONS = {
    "usual": {},
    "ignoring": {"ignore_result": True},
    "ignoring successes": {"ignore_result": True, "store_errors_even_if_ignored": True},
    "autoretrying": {"autoretry_for": (KeyError,), "max_retries": 1, "default_retry_delay": EXPIRES / 2},
    "throwing": {"throws": (KeyError,)},
    "tracked": {"track_started": True},
}
CALL_OPTIONS = {
    "ignoring": {"ignore_result": True},
    "countdown": {"countdown": 1},
    "unexpired": {"expires": 2 * EXPIRES},
    "expired": {"expires": "2000-01-01T00:00:00+00:00"},
}
#: The calls whose task never runs.
DISCARDED = ("expired", "revoked", "revoked in advance")
LIMIT_OPTIONS = {"soft limit": {"soft_time_limit": LIMIT}, "hard limit": {"time_limit": LIMIT}}

app = Celery("generated")
app.conf.update(task_default_queue="default", task_acks_late=True, result_expires=EXPIRES, result_chord_join_timeout=0.2)
USES_DJANGO = os.environ.get("PROBE_RESULTS") == "django-db"
if USES_DJANGO:
    import django
    import pymysql
    from celery.fixups.django import DjangoFixup
    from django.conf import settings
    from django.core import management

    OPTIONS = {"timeout": TIMEOUT, "transaction_mode": "IMMEDIATE", "init_command": "PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF"}
    DATABASE = {"ENGINE": "django.db.backends.sqlite3", "NAME": "results.sqlite3", "OPTIONS": OPTIONS}
    if "PROBE_DATABASE" in os.environ:
        DATABASE = json.loads(os.environ["PROBE_DATABASE"])
    pymysql.install_as_MySQLdb()
    settings.configure(INSTALLED_APPS=["django_celery_results"], DATABASES={"default": DATABASE})
    os.environ.pop("CELERY_RESULT_BACKEND", None)
    app.conf.result_backend = "django-db"
    django.setup()
    if "PROBE_DATABASE" in os.environ:
        # Celery does this for a project with a settings module. A new pool process would otherwise share its parent's connection.
        FIXUP = DjangoFixup(app).install()


def generate(seed, count, choices=CHOICES, first=0, accepts=lambda case: True):
    """Return cases, each with its number."""
    generator = random.Random(seed)
    cases = []
    while len(cases) < count:
        case = {name: generator.choice(values) for name, values in choices.items()}
        if accepts(case) and not blocks_plain_celery(case):
            cases.append(case | {"fate": fate(case), "number": first + len(cases)})
    return cases


def fate(case):
    """Return whether the task of a case `succeeds`, `fails` or never ends and `waits`."""
    if case["call"] in DISCARDED:
        return "fails"
    if case["end"] in ("ignore", "wait for a retry", "report after retry") or (case["task"], case["end"]) == ("autoretrying", "raise"):
        return "waits"
    return "succeeds" if case["end"] in ("return", "retry and return", "replace", "replace by a group") else "fails"


def blocks_plain_celery(case):
    """Return whether a case would occupy a process of plain Celery, and so disturb the other cases. test_chords.py has the second kind."""
    if (case["end"], case["errback"]) == ("hard limit", "failing"):
        # Before 5.7, the errback's error keeps the main process from killing the task.
        return True
    # Celery waits without end for the stored result of each member.
    is_ignored = "ignoring" in case["task"] or case["call"] == "ignoring"
    return is_ignored and case["place"] in ("saved chord", "nested group") and not USES_DJANGO


def id_of(case):
    """Return the ID of a case's task. Only a UUID stays revoked for work that is sent later. Its last digits are the case's number."""
    if case["call"] == "revoked in advance":
        return str(uuid.UUID(f"{case['number']:032}", version=4))
    return f"task-{case['number']}"


# --- Tasks ---


class Declined(KeyError):
    """An exception with an attribute that its `args` lack."""

    def __init__(self, message, order=None):
        super().__init__(message)
        self.order = order


def observe(number, name, value=None):
    note("events", [number, name, shown(value)])


def shown(value):
    """Return a value without the details that differ between two runs."""
    if isinstance(value, BaseException):
        return type(value).__name__
    if isinstance(value, dict) and "pid" in value:
        return "process"
    return value


class Observed(Task):
    def before_end(self, case):
        """Do nothing. A scenario can hold a run here."""

    def on_success(self, value, task_id, args, kwargs):
        observe(args[0]["number"], "on_success")

    def on_failure(self, error, task_id, args, kwargs, info):
        observe(args[0]["number"], "on_failure", error)

    def on_retry(self, error, task_id, args, kwargs, info):
        observe(args[0]["number"], "on_retry", error)


@signals.task_postrun.connect
def note_retry(task_id, state, **_):
    if state == "RETRY":
        note(f"retried {task_id}")


def report(task, state):
    failure = {"exc_type": "ValueError", "exc_message": ["reported"], "exc_module": "builtins"}
    task.update_state(state=state, meta=failure if state == "FAILURE" else {"done": 1})


def act(task, case):
    number, end = case["number"], case["end"]
    if task.request.retries:
        # Plain Celery stores RETRY after it has sent the retry. The outcome of that race would differ from run to run.
        notes(f"retried {task.request.id}", 1)
    observe(number, "run")
    if case["report"]:
        report(task, case["report"])
    task.before_end(case)
    if end.startswith("retry and") and not task.request.retries:
        raise task.retry(countdown=0)
    if end == "wait for a retry":
        raise task.retry(countdown=EXPIRES / 2)
    if end == "report after retry":
        try:
            task.retry(countdown=EXPIRES / 2)
        except Retry:
            report(task, "WAITING")
            raise
    if end == "ignore":
        raise Ignore
    if end == "replace":
        raise task.replace(step.si(number=number, name="replacement"))
    if end == "replace by a group":
        raise task.replace(group(step.si(number=number, name=name) for name in ("left", "right")))
    if end == "terminate":
        app.control.revoke(task.request.id, terminate=True)
    if end in ("terminate", *LIMIT_OPTIONS):
        time.sleep(TIMEOUT)
    if end.endswith("raise"):
        raise Declined("failed", order=number)
    return object() if end == "return an object" else "value"


TASKS = {name: app.task(act, name=name, bind=True, base=Observed, **options) for name, options in TASK_OPTIONS.items()}


@app.task(name="step")
def step(*received, number, name):
    observe(number, name, received)
    return name


@app.task(name="earlier")
def earlier(state):
    if state == "FAILURE":
        raise OSError("an earlier use of the ID")
    return "earlier"


@app.task(name="inline")
def inline(request, error, traceback, number, is_failing):
    observe(number, "errback", error)
    details = {"tenant": getattr(request, "tenant", None), "header": (request.headers or {}).get("tenant")}
    if isinstance(error, Declined):
        details |= {"args": error.args, "order": error.order}
    note("details", [number, f"errback's details of {shown(error)}", details])
    if is_failing:
        raise redis.ConnectionError("another server is down")


@app.task(name="idle", ignore_result=True)
def idle():
    note("idle")


# --- The client ---


def send(case):
    number, place = case["number"], case["place"]

    def named(name):
        return step.s(number=number, name=name).set(task_id=f"{name}-{number}")

    errback = step.si(number=number, name="errback")
    if case["errback"] != "task":
        errback = inline.s(number, case["errback"] == "failing")
    options = CALL_OPTIONS.get(case["call"], {}) | LIMIT_OPTIONS.get(case["end"], {})
    task = TASKS[case["task"]].si(case).set(task_id=id_of(case), headers={"tenant": f"tenant {number}"}, **options)
    following, sibling = named("following"), named("sibling")
    if place == "alone":
        task.apply_async(link=following, link_error=errback)
    elif place == "chain":
        chain(task, following).apply_async(link_error=errback)
    elif place == "group":
        group(sibling, task.on_error(errback)).apply_async()
    elif place == "body":
        chord([sibling, named("other")], task.on_error(errback)).apply_async()
    else:
        header = [sibling, task]
        if place == "nested group":
            # Before 5.7, Celery takes the size of the group for that of the header, so the header has no other member.
            header = [sibling | group(task, named("other"))]
        elif place == "chain in chord":
            header = [sibling, task | named("inner")]
        elif place == "inner chord":
            header = [sibling, chord([task, named("other")], named("inner"))]
        result = chord(header, following.on_error(errback)).apply_async()
        if place == "saved chord":
            result.parent.save()


def await_progress(markers, events):
    time.sleep(0.2)
    wait("progress", lambda: len(notes("idle")) > markers or len(notes("events")) > events)


def await_idle_worker(name="one@probe"):
    """Wait until the worker has had nothing to do, twice in a row. The marker task is last in the queue."""
    inspect = app.control.inspect([name], timeout=TIMEOUT, limit=1)
    quiet_rounds = 0
    while quiet_rounds < 2:
        events, markers = len(notes("events")), len(notes("idle"))
        idle.delay()
        while len(notes("idle")) == markers:
            await_progress(markers, len(notes("events")))
        time.sleep(0.5)
        is_busy = inspect.reserved()[name] or inspect.active()[name]
        quiet_rounds = 0 if is_busy or len(notes("events")) > events else quiet_rounds + 1


def command(name, *arguments):
    getattr(app.control, name)(*arguments, reply=True, limit=1, timeout=TIMEOUT)


def stored(task_id):
    meta = app.backend.get_task_meta(task_id, cache=False)
    return [meta["status"], shown(meta["result"])]


def lasting_results():
    """Return, as text, the data in the result store that `result_expires` does not end."""
    if USES_DJANGO:
        from django_celery_results.models import GroupResult, TaskResult

        app.backend.expires = 1e-6
        app.backend.cleanup()
        return str([*TaskResult.objects.values_list("task_id"), *GroupResult.objects.values_list("result")])
    # The application's user may not list keys.
    client = redis.Redis(**{name: app.backend.connparams[name] for name in ("host", "port", "db")})
    readers = {b"string": client.get, b"set": client.smembers, b"hash": client.hgetall, b"zset": partial(client.zrange, start=0, end=-1)}
    lasting = [key for key in client.scan_iter(count=1000) if not 0 <= client.ttl(key) <= EXPIRES]
    # A key may have been deleted since the scan.
    return str([readers[kind](key) for key in lasting if (kind := client.type(key)) != b"none"])


def waiting_messages(queue="default"):
    with app.connection_for_read() as connection, suppress(*connection.channel_errors):
        return connection.default_channel.queue_declare(queue, passive=True).message_count
    # An empty queue does not exist in Redis.
    return 0


def use_ids(cases):
    """Send the earlier uses of the cases' IDs."""
    for case in cases:
        if case["earlier_use"]:
            earlier.apply_async([case["earlier_use"]], task_id=id_of(case))


def send_together(cases, queue="default"):
    # Nothing runs while the cases are sent, so that a chord is saved, and a task revoked, before it starts.
    command("cancel_consumer", queue)
    for case in cases:
        send(case)
    command("revoke", ["none", *(id_of(case) for case in cases if case["call"] == "revoked")])
    command("add_consumer", queue)


def observations(cases):
    """Return the observations by the number of their case. This deletes the results in `django-db`."""
    events = defaultdict(lambda: defaultdict(list))
    for number, name, value in notes("events"):
        events[number][name].append(value)
    seen = {}
    for case in cases:
        states = {f"{name} state": stored(f"{name}-{case['number']}") for name in ("following", "sibling", "other", "inner")}
        seen[case["number"]] = {"task state": stored(id_of(case))} | states | events[case["number"]]
    for number, name, value in notes("details"):
        seen[number].setdefault("details", {}).setdefault(name, value)
    for number in map(int, re.findall(r"\b(?:task|sibling|other|inner|0{8}-0000-4000-8000)-(\d+)", lasting_results())):
        # A chord that still waits keeps its data.
        if seen[number]["following state"][0] != "PENDING":
            seen[number]["outlasts result_expires"] = True
    return seen


def migrate():
    if USES_DJANGO:
        management.call_command("migrate", verbosity=0)


def run():
    cases = generate(os.environ["PROBE_SEED"], int(os.environ["PROBE_CASES"]))
    migrate()
    with worker("--concurrency=4"):
        use_ids(cases)
        await_idle_worker()
        send_together(cases)
        await_idle_worker()
        yield "queue", waiting_messages()
    seen = observations(cases)
    for case in cases:
        yield json.dumps(case), seen[case["number"]]
