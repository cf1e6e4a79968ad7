"""Add-ons that need no Django: OpenTelemetry, celery-once, celery-singleton, celery-progress, Flask's context and pydantic."""

import os

import flask
import pydantic
from celery import Celery, Task, chord
from celery_once import QueueOnce
from celery_progress.backend import Progress, ProgressRecorder
from celery_singleton import Singleton
from opentelemetry import trace
from opentelemetry.instrumentation.celery import CeleryInstrumentor
from opentelemetry.sdk.trace import SpanProcessor, TracerProvider
from probe import attempt, note, notes, outcome, wait, worker

SITE = {
    "brokers": ["redis"],
    "as_producer": True,
    "requirements": [
        "celery-once==3.0.1",
        "celery-progress==0.5",
        "celery-singleton==0.3.1",
        "flask==3.1.3",
        "opentelemetry-distro==0.66b2",
        "opentelemetry-instrumentation-celery==0.66b2",
        "pydantic==2.14.4",
    ],
}
app = Celery("library_add_ons")
app.conf.singleton_backend_url = os.environ["PROBE_CACHE_URL"]
app.conf.ONCE = {"backend": "celery_once.backends.Redis", "settings": {"url": os.environ["PROBE_CACHE_URL"]}}


class ToNotes(SpanProcessor):
    def on_end(self, span):
        if span.name.startswith("run/"):
            note(f"trace {span.context.trace_id}", [span.name, span.status.status_code.name])


provider = TracerProvider()
provider.add_span_processor(ToNotes())
trace.set_tracer_provider(provider)
CeleryInstrumentor().instrument()

site = flask.Flask("shop")
site.teardown_appcontext(lambda error: note("teardown", error and type(error).__name__))


class InContext(Task):
    def __call__(self, *args, **kwargs):
        with site.app_context():
            return self.run(*args, **kwargs)


@app.task(base=InContext, bind=True)
def in_context(self):
    if not self.request.retries:
        raise self.retry(countdown=0)
    return flask.current_app.name


class Order(pydantic.BaseModel):
    quantity: int


@app.task(pydantic=True)
def repeat(order: Order) -> Order:
    return Order(quantity=2 * order.quantity)


@app.task(bind=True)
def export(self):
    ProgressRecorder(self).set_progress(1, 4, "rows")
    notes("continue", 1)
    return "exported"


@app.task(base=Singleton)
def single():
    pass


@app.task(base=QueueOnce)
def once():
    pass


@app.task
def invert(number):
    return 1 / number


@app.task
def total(numbers):
    return sum(numbers)


def run():
    first, queued = single.delay(), once.delay()
    yield "duplicates while the locks are held", [single.delay().id == first.id, attempt(once.delay)]
    with worker("--concurrency=1"):
        # The only process has released both locks when it has run the next task.
        yield "tasks with locks", [outcome(first), outcome(queued), outcome(invert.delay(1))]
        yield "tasks after the locks are released", [single.delay().id == first.id, outcome(once.delay())]

        yield "Flask's context through a retry", [outcome(in_context.delay()), notes("teardown", 2)]
        yield "pydantic arguments", [outcome(repeat.delay({"quantity": quantity})) for quantity in ("2", "many")]

        result = export.delay()
        wait("the progress", lambda: result.state == "PROGRESS")
        yield "progress of a running task", Progress(result).get_info()
        note("continue")
        outcome(result)
        yield "progress of a finished task", Progress(result).get_info()

        with trace.get_tracer("probe").start_as_current_span("request") as span:
            results = [chord([invert.s(1), invert.s(2)])(total.s()), invert.delay(0)]
        yield "one trace through a chord and a failure", [*map(outcome, results), sorted(notes(f"trace {span.context.trace_id}", 4))]
