"""Outcomes, errbacks and waiting outcomes, on a result backend in memory that can be made unavailable."""

import dataclasses
import json
import math
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from types import SimpleNamespace

import pytest
from celery import Celery, chord, group
from celery.app.task import Context
from celery.backends.cache import CacheBackend
from celery.exceptions import ChordError
from kombu.exceptions import OperationalError

from celery_platform._compat import extensions
from celery_platform._core.context import assigned
from celery_platform._core.layout import OUTCOMES
from celery_platform._results import chords, conditional, ordering, postponed, retries, storing
from celery_platform._results.postponed import Outcome

TIMEOUT = 3


class Unreachable(Exception):
    pass


class Backend(CacheBackend):
    """Each use takes `timeout` seconds of its clock while it is down."""

    is_down = False
    timeout = TIMEOUT

    def _use(self):
        if self.is_down and self.seen.clock < self.seen.back_at:
            self.seen.attempts += 1
            self.seen.clock += self.timeout
            raise Unreachable

    def get(self, key):
        self._use()
        return super().get(key)

    def set(self, key, value):
        self._use()
        return super().set(key, value)

    def on_chord_part_return(self, request, state, result, **_):
        self.seen.counted.append((request.id, state))


@pytest.fixture
def seen():
    return SimpleNamespace(attempts=0, clock=1000.0, counted=[], called=[], sent=[], refusals=0, slept=0, back_at=math.inf)


@pytest.fixture
def backend(monkeypatch, seen):
    app = Celery(set_as_current=False, broker="memory://")

    @app.task(name="inline", shared=False)
    def inline(request, error, traceback, name):
        seen.called.append(name)
        seen.request, seen.error = request, error
        raise OperationalError("another server is down")

    def send_task(name, args=None, *_, **options):
        if name == "remote" and seen.refusals:
            seen.refusals -= 1
            raise OperationalError("the broker is down")
        seen.sent.append((name, json.loads(json.dumps(args)), getattr(options.get("queue"), "name", None)))
        return app.AsyncResult("sent")

    def publish_internal(_, queue, message):
        seen.sent.append((message.headers["task"], json.loads(json.dumps(message.body[0])), queue))
        seen.headers = message.headers

    def sleep(seconds):
        seen.clock += seconds
        seen.slept += seconds

    app.send_task = send_task
    monkeypatch.setattr(postponed.publishing, "publish_internal", publish_internal)
    monkeypatch.setattr(storing, "time", SimpleNamespace(time=lambda: time.time() + seen.slept, sleep=sleep))
    monkeypatch.setattr(retries, "_outage", [0, 0])
    monkeypatch.setattr(retries, "has_lost_database", lambda _, error: isinstance(error, Unreachable))
    monkeypatch.setattr(retries, "time", SimpleNamespace(monotonic=lambda: seen.clock))
    monkeypatch.setattr(retries, "_paused_until", {})
    made = extensions.subclass(Backend, [chords._EndingBackend, storing._StoringBackend])(app=app, backend="memory")
    made.seen = seen
    made.client.cache.clear()
    return made


def run(**fields):
    request = Context(id="task", hostname="worker", delivery_info={}, **fields)
    setattr(request, ordering.SINCE, time.time() - 1)
    return request


def test_errbacks_run_once_although_their_outcome_is_attempted_again(backend, seen):
    signature = backend.app.signature
    seen.refusals = 2
    errbacks = [signature("inline", ["first"]), signature("remote"), signature("inline", ["last"])]

    backend.mark_as_failure("task", KeyError(), request=run(errbacks=errbacks))
    ((_, (document,), queue),) = seen.sent
    assert (seen.called, queue) == (["first"], OUTCOMES)

    assert backend._store_or_postpone(Outcome.received(backend, document))
    assert seen.called == ["first", "last"]
    assert [name for name, _, _ in seen.sent[1:]] == ["remote"]


def test_failure_that_is_reported_twice_calls_its_errback_once(backend, seen):
    request = run(errbacks=[backend.app.signature("inline", ["errback"])])

    for call_errbacks in (False, True, True):
        backend.mark_as_failure("task", KeyError(), request=request, call_errbacks=call_errbacks)

    assert seen.called == ["errback"]


def test_client_can_pass_a_request_by_position(backend):
    client = extensions.subclass(Backend, [chords._EndingBackend])(app=backend.app, backend="memory")
    client.mark_as_failure("failed", KeyError(), None, Context(id="failed"))
    client.mark_as_revoked("revoked", "cancelled", Context(id="revoked"))

    assert (client.get_state("failed"), client.get_state("revoked")) == ("FAILURE", "REVOKED")


def test_later_outcomes_skip_the_backend_after_failed_attempts(backend, seen):
    backend.is_down = True
    for _ in range(50):
        backend.mark_as_done("task", "value", run())
        backend.mark_as_done("ignored", "value", run(), False)
        backend.mark_as_done("ignored by its call", "value", run(ignore_result=True))
    assert (seen.attempts, len(seen.sent)) == (2, 50)

    backend.is_down = False
    outcome = Outcome.received(backend, seen.sent[0][1][0])
    seen.clock += 3 * TIMEOUT - 0.1
    assert not backend._store_or_postpone(outcome)
    seen.clock += 0.2
    assert backend._store_or_postpone(outcome)
    assert backend.get_result("task") == "value"


def test_postponed_outcome_keeps_its_chord_position_and_fails_after_the_maximum_wait(backend, seen):
    backend.is_down = True
    backend.mark_as_done("task", "value", run(group="header", group_index=3, chord={"task": "body"}))
    document = seen.sent[0][1][0]
    # Version 0.10.0 wrote no such list.
    del document["called"]
    outcome = Outcome.received(backend, document)
    assert (outcome.request.group, outcome.request.group_index) == ("header", 3)

    outcome.due -= storing.MAX_WAIT + 1
    with pytest.raises(OperationalError):
        backend._store_or_postpone(outcome)


class Declined(Exception):
    def __init__(self, order, connection=None):
        super().__init__(f"order {order} was declined")
        self.order, self.connection = order, connection


class Refused(Exception):
    def __init__(self, code):
        self.status, self.handler = HTTPStatus(code), print

    def __str__(self):
        return self.status.phrase


@dataclasses.dataclass(slots=True)
class OutOfStock(Exception):
    item: str

    def __str__(self):
        return self.item


def test_errback_gets_the_real_exception_after_a_failover(backend, seen):
    backend.is_down, seen.back_at = True, seen.clock + 4 * TIMEOUT
    error, request = Declined(7), run(errbacks=[backend.app.signature("inline", ["errback"])])

    backend.mark_as_failure("task", error, request=request)

    assert (seen.error, seen.sent, backend.get_state("task")) == (error, [], "FAILURE")


def test_failed_runs_wait_only_at_the_start_of_each_outage(backend, seen):
    def fail():
        before = seen.slept
        backend.mark_as_failure("task", KeyError(), request=run(errbacks=[backend.app.signature("inline", ["errback"])]))
        return seen.slept > before

    backend.is_down = True
    assert [fail(), fail(), fail()] == [True, False, False]
    assert len(seen.sent) == 3

    # No attempt shows that the first outage has ended.
    seen.clock += 3600
    assert [fail(), fail()] == [True, False]

    backend.is_down = False
    seen.clock += 3 * TIMEOUT
    backend.mark_as_done("other", None, run())
    backend.is_down = True
    assert fail()


def test_attempt_after_a_long_pause_does_not_begin_another_outage(backend, seen):
    backend.is_down, backend.timeout = True, 10
    backend.mark_as_done("first", None, run())
    seen.clock += 3 * backend.timeout
    backend.mark_as_done("second", None, run())
    attempts = seen.attempts

    backend.mark_as_failure("task", KeyError(), request=run(errbacks=[backend.app.signature("inline", ["errback"])]))

    assert (seen.attempts, seen.slept, len(seen.sent)) == (attempts, 0, 3)


@pytest.mark.parametrize(
    ("mark", "errback"), [("mark_as_failure", None), ("mark_as_failure", "remote"), ("mark_as_retry", "inline"), ("mark_as_done", "inline")]
)
def test_runs_without_an_in_process_errback_do_not_wait(backend, seen, mark, errback):
    backend.is_down = True
    request = run(errbacks=errback and [backend.app.signature(errback)])

    getattr(backend, mark)("task", None if mark == "mark_as_done" else KeyError(), request=request)

    assert (seen.slept, len(seen.sent)) == (0, 1)


def test_failed_run_stops_waiting_well_before_its_time_limit(backend, seen, monkeypatch):
    monkeypatch.setattr(storing, "ERRBACK_WAIT", 3600)
    monkeypatch.setattr(storing, "get_current_task", lambda: backend.app.tasks["inline"])
    monkeypatch.setattr(storing, "_worker", SimpleNamespace(limits=SimpleNamespace(hard_limit=lambda _, hard, soft: hard)))
    backend.is_down = True
    request = run(errbacks=[backend.app.signature("inline", ["errback"])], timelimit=[30, None])
    setattr(request, ordering.BEGAN, time.time() - 20)

    backend.mark_as_failure("task", KeyError(), request=request)

    assert (seen.slept, len(seen.sent)) == (4, 1)


@pytest.mark.parametrize(
    "error",
    [
        Declined(7),
        Refused(404),
        OutOfStock("tea"),
        json.JSONDecodeError("Expecting value", "{", 1),
        subprocess.CalledProcessError(returncode=2, cmd="convert"),
        FileNotFoundError(2, "No such file"),
    ],
    ids=repr,
)
def test_waiting_outcome_keeps_the_exception_and_the_request(backend, seen, monkeypatch, error):
    monkeypatch.setattr(storing, "ERRBACK_WAIT", 0)
    backend.is_down = True
    request = run(errbacks=[backend.app.signature("inline", ["errback"])], tenant="north", args=[object()])
    backend.mark_as_failure("task", error, request=request)
    backend.is_down = False
    seen.clock += 3 * TIMEOUT

    assert backend._store_or_postpone(Outcome.received(backend, seen.sent[0][1][0]))

    assert (type(seen.error), str(seen.error), vars(seen.error)) == (type(error), str(error), vars(error))
    assert (seen.request.tenant, seen.request.headers, seen.request.args) == ("north", {"tenant": "north"}, None)


def test_outcome_has_the_headers_of_the_application_but_not_of_the_message(backend, seen):
    backend.is_down = True
    backend.mark_as_done("task", None, run(headers={"tenant": "north", "id": "other", "compression": "gzip", "celery_platform_stamp": 1}))

    assert (seen.headers["tenant"], seen.headers["id"] == "other") == ("north", False)
    assert not {"compression", "celery_platform_stamp"} & seen.headers.keys()


class InvalidFields(Exception):
    """Like Django's ValidationError, this keeps other exceptions in an attribute that its text needs."""

    def __str__(self):
        return ", ".join(map(str, getattr(self, "errors", ["invalid"])))


def test_exception_has_a_text_although_its_attribute_was_not_portable(backend, seen):
    error = InvalidFields()
    error.errors = [ValueError("email")]

    Outcome.of("FAILURE", "task", error, run()).postpone(backend)

    assert str(Outcome.received(backend, seen.sent[0][1][0]).value) == "invalid"


class Rows(list):
    """Like a NumPy array, this gives no truth value in a comparison."""

    __hash__ = None

    def __eq__(self, other):
        raise ValueError("The truth value is ambiguous")


class BadRows(Exception):
    def __init__(self, text):
        super().__init__(text)
        self.rows = Rows()


def test_exception_keeps_an_attribute_that_cannot_be_compared(backend, seen):
    error = BadRows("bad rows")
    error.rows = [3, 7]

    Outcome.of("FAILURE", "task", error, run()).postpone(backend)

    assert Outcome.received(backend, seen.sent[0][1][0]).value.rows == [3, 7]


def test_exception_that_cannot_be_rebuilt_is_stored_as_celery_reads_it(backend, seen):
    error = ExceptionGroup("failed", [KeyError()])
    backend.store_result("undisturbed", error, "FAILURE")
    backend.is_down = True
    backend.mark_as_failure("task", error, request=run())
    backend.is_down = False
    seen.clock += 3 * TIMEOUT

    assert backend._store_or_postpone(Outcome.received(backend, seen.sent[0][1][0]))
    assert repr(backend.get_result("task")) == repr(backend.get_result("undisturbed"))


@pytest.mark.parametrize(
    ("serializer", "value"),
    [("json", object()), ("json", "x" * 2**20), ("msgpack", {3: "no price"})],
    ids=["object", "large", "unreadable"],
)
def test_attribute_that_could_make_the_outcome_unsendable_becomes_none(backend, seen, serializer, value):
    backend.app.conf.task_serializer = serializer
    backend.is_down = True
    error = Declined(7, connection=value)
    error.chain = error.kwargs = value
    backend.mark_as_failure("task", error, request=run())

    assert vars(Outcome.received(backend, seen.sent[0][1][0]).value) == {"order": 7, "connection": None, "chain": None, "kwargs": None}


def test_waiting_outcome_keeps_task_arguments_of_any_size(backend, seen):
    large = "x" * (postponed.MAX_ATTRIBUTE_SIZE + 1)

    Outcome.of("FAILURE", "task", KeyError(), run(args=[large], kwargs={"document": large}, custom=large)).postpone(backend)

    request = Outcome.received(backend, seen.sent[0][1][0]).request
    assert (request.args, request.kwargs, request.custom) == ([large], {"document": large}, None)


@pytest.mark.parametrize(
    ("reported", "mark", "expected"), [("SUCCESS", "mark_as_failure", "FAILURE"), ("FAILURE", "mark_as_retry", "RETRY")]
)
def test_state_stored_by_this_run_is_recognised_despite_a_future_date(backend, monkeypatch, reported, mark, expected):
    monkeypatch.setattr(ordering, "stored_at", lambda *_: time.time() + 3600)
    stored = []
    request = run()
    ordering._record_beginning(SimpleNamespace(request=request), "task")
    backend.store_result("task", KeyError() if reported == "FAILURE" else None, reported)
    monkeypatch.setattr(backend, "_store_result", lambda task_id, result, state, *_, **__: stored.append(state))

    getattr(backend, mark)("task", KeyError(), request=request)

    assert stored == [expected]


def test_chord_counts_the_success_of_another_run_instead_of_this_runs_failure(backend, seen):
    request = run(group="header", chord={"task": "body"}, errbacks=[backend.app.signature("inline", ["errback"])])
    backend.store_result("task", "value", "SUCCESS")

    backend.mark_as_failure("task", KeyError(), request=request)

    assert (seen.counted, seen.called) == ([("task", "SUCCESS")], [])


def test_waiting_retry_does_not_replace_the_failure_of_the_next_run(backend, seen):
    backend.is_down = True
    backend.mark_as_retry("task", KeyError(), request=run())
    retry = Outcome.received(backend, seen.sent[0][1][0])
    backend.is_down = False
    seen.clock += 4 * TIMEOUT
    backend.mark_as_failure("task", KeyError(), request=run())

    assert backend._store_or_postpone(retry)
    assert backend.get_state("task") == "FAILURE"


@pytest.mark.parametrize(("outer_errback", "counted"), [("shared", []), ("own", [("inner body", "FAILURE")])])
def test_failed_inner_chord_counts_in_the_outer_chord_unless_they_share_an_errback(backend, seen, outer_errback, counted):
    def body(task_id, errback):
        return backend.app.signature("step", task_id=task_id).on_error(backend.app.signature("inline", [errback]))

    inner = body("inner body", "shared").set(chord=body("outer body", outer_errback), group_id="outer header")

    with assigned(storing._current, Outcome("FAILURE", "task", KeyError(), None, {})):
        chords.fail(backend, Context(group="inner header", chord=inner), ChordError("failed"))

    assert (seen.called, seen.counted) == (["shared"], counted)
    assert backend.get_state("outer body") == ("PENDING" if counted else "FAILURE")


@pytest.mark.parametrize("call", ["__call__", "apply"])
@pytest.mark.parametrize("callee", ["another task", "itself"])
@pytest.mark.parametrize("in_thread", [False, True])
def test_failure_replaces_a_success_that_a_called_task_has_reported(backend, seen, call, callee, in_thread):
    app = backend.app

    @app.task(name="another task", shared=False)
    def report():
        backend.store_result("task", "reported", "SUCCESS")

    @app.task(name="itself", bind=True, shared=False)
    def caller(self, is_outermost=False):
        if not is_outermost:
            return report.run()
        ordering._record_beginning(self, "task")
        called = getattr(app.tasks[callee], call)
        if in_thread:
            with ThreadPoolExecutor() as threads:
                threads.submit(called).result()
        else:
            called()
        return ordering.reported_states(self.request)

    request = run(errbacks=[app.signature("inline", ["errback"])])
    setattr(request, ordering.REPORTED, caller.apply([True], task_id="task").get())
    backend.mark_as_failure("task", KeyError(), request=request)

    assert seen.called == ["errback"]


def test_success_stored_by_another_run_is_not_attributed_to_this_run(backend, seen):
    @backend.app.task(name="another task", bind=True, shared=False)
    def store(self):
        self.request.is_eager = False
        backend.store_result("task", "of another run", "SUCCESS")

    request = run(errbacks=[backend.app.signature("inline", ["errback"])])
    ordering._record_beginning(SimpleNamespace(request=request), "task")
    store.apply().get()
    backend.mark_as_failure("task", KeyError(), request=request)

    assert seen.called == []


@pytest.mark.parametrize(("state", "value"), [("FAILURE", KeyError()), ("REVOKED", "expired")])
def test_unreachable_header_tasks_are_counted(backend, seen, state, value):
    def task(name):
        return backend.app.signature("step", task_id=name)

    # Celery 5.5 expects an ID on each step of a chain.
    place = {"chord": task("body"), "group_id": "header", "task_id": "step"}
    steps = [
        group(task("left"), task("right")).set(**place),
        chord([task("inner")], task("inner body")).set(**place),
        chord([task("inner")], task("placed body").set(**place | {"task_id": "placed body"}), task_id="step"),
        task("no member"),
    ]

    getattr(backend, storing.METHODS[state])("task", value, request=run(chain=json.loads(json.dumps(steps))))

    assert set(seen.counted) == {("left", state), ("right", state), ("inner body", state), ("placed body", state)}


@pytest.mark.parametrize(("is_extended", "name"), [(False, None), (True, "add")])
def test_state_for_redis_has_the_task_name_only_with_result_extended(is_extended, name):
    app = Celery(set_as_current=False)
    app.conf.result_extended = is_extended
    backend = conditional.ConditionalBackend(app=app, url="redis://unused.invalid")

    stored = backend._encode_state("id", 3, "SUCCESS", None, Context(task="add"))

    assert json.loads(stored).get("name") == name
