"""Django's add-ons: django-celery-results, django-celery-email, django-structlog and django-health-check."""

import datetime
import os

import django
import structlog
from celery import Celery, chain, chord
from django.conf import settings
from django.core import mail, management
from django.core.mail.backends.base import BaseEmailBackend
from probe import TIMEOUT, attempt, note, notes, outcome, worker

SITE = {
    "brokers": ["redis"],
    "as_producer": True,
    # The application's own result backend applies.
    "settings": {"result_backend": "django-db"},
    "requirements": [
        "Django==5.2.19",
        "django-celery-email==3.0.0",
        "django-celery-results==2.6.0",
        "django-health-check==4.8.0",
        "django-structlog==11.0.0",
    ],
}
settings.configure(
    INSTALLED_APPS=["django_celery_results", "djcelery_email", "django_structlog"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "django.sqlite3", "OPTIONS": {"timeout": TIMEOUT}}},
    DJANGO_STRUCTLOG_CELERY_ENABLED=True,
    EMAIL_BACKEND="djcelery_email.backends.CeleryEmailBackend",
    CELERY_EMAIL_BACKEND="django_add_ons.FailingOnce",
    CELERY_EMAIL_TASK_CONFIG={"default_retry_delay": 0},
)
os.environ.pop("CELERY_RESULT_BACKEND", None)
app = Celery("django_add_ons", backend="django-db", include=["djcelery_email.tasks"])
app.conf.result_extended = True
django.setup()

from django_structlog.celery.steps import DjangoStructLogInitStep  # noqa: E402

app.steps["worker"].add(DjangoStructLogInitStep)


def to_notes(_logger, _method, event):
    if "request_id" in event:
        note(f"log {event['request_id']}", event["event"])
    raise structlog.DropEvent


structlog.configure(processors=[structlog.contextvars.merge_contextvars, to_notes])


class FailingOnce(BaseEmailBackend):
    def send_messages(self, messages):
        (recipient,) = messages[0].to
        note("attempts", recipient)
        if notes("attempts").count(recipient) == 1:
            raise ConnectionError
        note("delivered", recipient)
        return 1


@app.task
def add(first, second):
    return first + second


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def retry_then_fail(self):
    raise ValueError if self.request.retries else self.retry(countdown=0)


def run():
    from django_celery_results.models import TaskResult
    from health_check.contrib.celery import Ping

    management.call_command("migrate", verbosity=0)
    yield "health without a worker", attempt(Ping(app).run)
    with worker("--concurrency=1"):
        yield "health with a worker", attempt(Ping(app, timeout=datetime.timedelta(seconds=TIMEOUT), limit=1).run)

        result = add.delay(1, second=2)
        outcome(result)
        fields = ("status", "result", "task_name", "task_args", "task_kwargs", "worker")
        yield "the row of a result", TaskResult.objects.values(*fields).get(task_id=result.id)
        yield "a chain and a chord", [outcome(chain(add.s(1, 2), add.s(3))()), outcome(chord([add.s(1, 2), add.s(3, 4)])(total.s()))]

        mail.send_mass_mail([("Hello", "", "shop@shop.test", [f"{name}@shop.test"]) for name in "ab"])
        yield "two retries from one mail task", [sorted(notes("delivered", 2)), sorted(notes("attempts"))]

        with structlog.contextvars.bound_contextvars(request_id="one"):
            result = retry_then_fail.delay()
        yield "a request's ID through a retry and a failure", [outcome(result), sorted(notes("log one", 7))]
