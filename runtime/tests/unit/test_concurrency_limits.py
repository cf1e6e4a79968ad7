"""The setting, the gauges and the deferral of concurrency limits."""

from __future__ import annotations

from typing import Any

import pytest
from celery import Celery, Task
from celery.app.task import Context
from celery.exceptions import Reject, Retry
from kombu.exceptions import OperationalError

from celery_platform._brokers.errors import RepublishFailed, TooLarge
from celery_platform._core.constants import SLOT_USAGE_EVENT
from celery_platform._exporter import concurrency
from celery_platform._observability.event_validation import sanitize_event
from celery_platform._resilience import deferral
from celery_platform._resilience.deferral import History
from celery_platform.exceptions import TaskDeferred
from celery_platform.settings import planned_problems


def problems(**settings: str) -> list[str]:
    values = {"application": "shop", "broker_url": "amqp://shop@rabbit/shop", "concurrency_limits": '{"x": 1}'} | settings
    return planned_problems({f"CELERY_PLATFORM_{name.upper()}": value for name, value in values.items()}, {})


def test_limits_require_redis() -> None:
    assert problems(result_backend="redis://redis/1") == problems(broker_url="sentinel://redis/0") == []
    for (problem,) in (problems(), problems(result_backend="django-db")):
        assert "unless the broker or CELERY_PLATFORM_RESULT_BACKEND is Redis" in problem


@pytest.mark.parametrize("value", ["0", "-1", "1.5", "true", '"1/s"'])
def test_limit_must_be_a_positive_integer(value: str) -> None:
    (problem,) = problems(concurrency_limits=f'{{"x": {value}}}')
    assert problem.startswith("CELERY_PLATFORM_CONCURRENCY_LIMITS[x] is ")


def test_gauges_are_bounded_and_disappear_without_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(concurrency, "MAX_LABELS", 2)
    collector = concurrency.ConcurrencyCollector()
    for name, slots, used in (("bad", "many", 1), ("a", 3, 1), ("b", 1, 0), ("c", 1, 1), ("a", 3, 2)):
        event = {"type": SLOT_USAGE_EVENT, "hostname": "worker", "timestamp": 1, "name": name, "slots": slots, "active": used}
        collector.record(sanitize_event(event) or {})

    def gauges() -> list[dict[str, float]]:
        return [{sample.labels["limit"]: sample.value for sample in metric.samples} for metric in collector.collect()]

    assert gauges() == [{"a": 3, "b": 1}, {"a": 2, "b": 0}]
    monkeypatch.setattr(concurrency, "WORKER_TIMEOUT", 0)
    assert gauges() == [{}, {}]


@pytest.fixture
def task() -> Task:
    @Celery(set_as_current=False, broker="memory://").task(name="x", shared=False, acks_late=True)
    def task() -> None: ...

    task.push_request(id="1", args=(), kwargs={})
    return task


def test_deferral_keeps_the_turn_and_the_run_count(task: Task, monkeypatch: pytest.MonkeyPatch) -> None:
    sent: dict[str, Any] = {}
    monkeypatch.setattr(Task, "apply_async", lambda *_, **options: sent.update(options))
    with pytest.raises(Retry):
        deferral.defer(task, TaskDeferred(7, "full"), History(turn=1000.5, delay=3, runs=2))
    request = Context(sent["headers"])
    assert (History.pop(request), sent["retries"]) == (History(turn=1000.5, delay=7, runs=2), 0)
    assert not request.headers


@pytest.mark.parametrize("value", ["soon", -1, float("inf"), [1]])
def test_invalid_delay_header_is_ignored(value: object) -> None:
    assert History.pop(Context({deferral.DELAY_HEADER: value})).delay == 0


@pytest.mark.parametrize(("error", "kind", "requeue"), [(OperationalError(), Reject, True), (TooLarge(), RepublishFailed, False)])
def test_deferral_counts_as_a_failure_only_after_a_permanent_error(
    task: Task, monkeypatch: pytest.MonkeyPatch, error: Exception, kind: type, requeue: bool
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise error

    monkeypatch.setattr(Task, "apply_async", refuse)
    monkeypatch.setattr(deferral, "REFUSED_WAIT", 0)
    with pytest.raises(Reject) as rejected:
        deferral.defer(task, TaskDeferred(1, "full"), History(0, 0, 0))
    assert (type(rejected.value), rejected.value.requeue) == (kind, requeue)
