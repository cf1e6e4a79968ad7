"""The setting and the gauges of concurrency limits."""

from __future__ import annotations

import pytest

from celery_platform._core.constants import SLOT_USAGE_EVENT
from celery_platform._exporter import concurrency
from celery_platform._observability.event_validation import sanitize_event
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
