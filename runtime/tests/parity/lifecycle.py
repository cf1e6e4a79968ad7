"""What a task and its hooks see: signals, handlers, the request, call options and the canvas."""

import inspect
import time
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from uuid import UUID

from celery import Celery, Task, chain, chord, group, signals
from celery.exceptions import Ignore, Reject
from celery.worker.request import Request
from probe import TIMEOUT, attempt, note, notes, outcome, seconds, wait, worker

SITE = {"ci": ["redis"]}
app = Celery("lifecycle")
app.conf.task_default_queue = "default"


def kind(value):
    return type(getattr(value, "exc", value)).__name__


class Recording(Request):
    def on_failure(self, exc_info, send_failed_event=True, return_ok=False):
        note(f"request {self.id}", [kind(exc_info.exception), send_failed_event, return_ok])
        return super().on_failure(exc_info, send_failed_event=send_failed_event, return_ok=return_ok)


class Hooked(Task):
    Request = Recording

    def before_start(self, task_id, args, kwargs):
        note(task_id, ["before_start", args, kwargs])

    def on_success(self, retval, task_id, args, kwargs):
        note(task_id, ["on_success", retval, args, kwargs])

    def on_retry(self, exc, task_id, args, kwargs, einfo):
        note(task_id, ["on_retry", type(exc).__name__, args, kwargs, einfo.type.__name__])

    def on_failure(self, exc, task_id, args, kwargs, einfo):
        note(task_id, ["on_failure", type(exc).__name__, args, kwargs, einfo.type.__name__])

    def after_return(self, status, retval, task_id, args, kwargs, einfo):
        note(task_id, ["after_return", status, einfo is None])


def record(signal, sender=None, **arguments):
    task_id = arguments.get("task_id") or getattr(arguments.get("request"), "id", None) or sender.request.id
    note(task_id, [signal.name, sorted(arguments), arguments.get("state")])


for each in (signals.task_prerun, signals.task_postrun, signals.task_success, signals.task_retry, signals.task_failure):
    each.connect(record)


@signals.task_received.connect
def received(request, **_):
    note(f"received {request.id}")


@signals.before_task_publish.connect
def add_header(headers, **_):
    headers["trace"] = "abc"


@app.task(bind=True, base=Hooked, max_retries=1)
def hooked(self, action, *, key=None):
    if action == "retry":
        raise self.retry(exc=KeyError("stock"), countdown=1)
    if action == "fail":
        raise ValueError("no stock")
    if action == "ignore":
        self.update_state(state="SKIPPED")
        raise Ignore
    return key


@app.task(bind=True)
def request(self, *_, **__):
    names = ("retries", "shadow", "trace", "kwargsrepr", "argsrepr", "timelimit", "ignore_result", "called_directly", "stamps")
    return {name: self.request.get(name) for name in names} | {"headers": self.request.headers, "eta": bool(self.request.eta)}


@app.task
def echo(value=None):
    return value


@app.task
def add(a, b):
    return a + b


@app.task
def types(*values):
    return [type(value).__name__ for value in values]


@app.task
def errback(failed_request, error, traceback):
    note("errback", [failed_request.task, type(error).__name__])


@app.task(bind=True)
def replaced(self):
    return self.replace(chord([add.s(1, 2), add.s(3, 4)], echo.s()))


@app.task(bind=True, acks_late=True)
def requeued(self):
    note("requeued", bool(self.request.delivery_info.get("redelivered")))
    if len(notes("requeued")) < 3:
        raise Reject("later", requeue=True)
    return notes("requeued")


@app.task(autoretry_for=(ConnectionError,), retry_backoff=1, retry_jitter=False, max_retries=2)
def flaky():
    note("flaky", time.time())
    raise ConnectionError


@app.task
def lateness(due):
    return time.time() - due


def run():
    yield "signature of send_task", list(inspect.signature(app.send_task).parameters)
    with worker("--concurrency=2"):
        for action, count in (("succeed", 6), ("fail", 6), ("retry", 11), ("ignore", 3)):
            result = hooked.apply_async((action,), {"key": 1}, task_id=action)
            yield f"hooks: {action}", notes(action, count)
            yield f"state: {action}", result.state
        yield "hook of a custom request", notes("request fail", 1)
        due = datetime.now(UTC) + timedelta(seconds=3)
        timed, retried = lateness.apply_async((due.timestamp(),), eta=due), flaky.delay()
        stamped = request.s()
        stamped.stamp(order=17)
        results = {
            "request": request.delay(1),
            "request with options": request.apply_async(
                kwargs={"card": 1}, kwargsrepr={"card": "*"}, shadow="other", headers={"tenant": 1}, countdown=0.5, soft_time_limit=50
            ),
            "stamps": stamped.delay(),
            "compression of a call": echo.apply_async(("text",), compression="zlib"),
            "types": types.delay(Decimal(1), UUID(int=1), datetime.now(UTC), b"x", (1,)),
            "chain": chain(add.s(1, 2), add.s(3), echo.s())(),
            "chord in a chain": (group(add.s(1, 1), add.s(2, 2)) | echo.s() | echo.s())(),
            "starmap": add.starmap([(1, 2), (3, 4)]).delay(),
            "replace": replaced.delay(),
            "failing chord": chord([add.s(1, 2), add.s(1, None)])(echo.s()),
            "errback": add.apply_async((1, None), link_error=errback.s()),
            "requeue": requeued.delay(),
            "unknown task": app.send_task("missing"),
            "positional arguments of send_task": app.send_task(echo.name, (1,), {}, None, None, "positional", None),
        }
        for name, result in results.items():
            yield name, outcome(result)
        yield "arguments of the errback", notes("errback", 1)
        yield "chunks", add.chunks([(1, 1), (2, 2), (3, 3)], 2)().get(timeout=TIMEOUT)
        yield "wrong arguments", attempt(add.delay, 1)
        yield "argument that is not JSON", attempt(echo.delay, object())
        # AMQP takes only text as the correlation ID.
        if app.conf.broker_url.startswith("redis"):
            hooked.apply_async(("succeed",), task_id=17, ignore_result=True)
            yield "number as the task ID", notes(17, 1)[0][0]
        yield "lateness of an ETA", seconds(outcome(timed)[1], 5)
        yield "automatic retries", [outcome(retried), len(notes("flaky"))]
        distant = echo.apply_async(countdown=600)
        outcome(echo.delay())
        yield "received before its ETA", bool(notes(f"received {distant.id}"))
        cancelled = echo.apply_async(countdown=4)
        app.control.revoke(cancelled.id, reply=True, timeout=10, limit=1)
        wait("the revoked task", cancelled.ready)
        yield "revoked countdown", cancelled.state
