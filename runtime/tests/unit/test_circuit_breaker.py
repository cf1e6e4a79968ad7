"""The circuit breaker of a process without Redis."""

from contextlib import suppress
from types import SimpleNamespace

import pytest
from celery.exceptions import Ignore, Retry

from celery_platform._resilience import circuit_breaker
from celery_platform.exceptions import TaskDeferred
from celery_platform.settings import Breaker


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=1000)
    monkeypatch.setattr(circuit_breaker, "time", SimpleNamespace(monotonic=lambda: clock.now))
    return clock


def runs(breaker, error=None):
    """Return whether the breaker lets a task run that then raises the error."""
    ran = []

    def task():
        ran.append(True)
        if error:
            raise error

    with suppress(TaskDeferred, type(error or TaskDeferred(0, ""))):
        breaker.call(task)
    return bool(ran)


def test_circuit_opens_after_consecutive_failures_and_a_trial_decides(clock, caplog):
    caplog.set_level("INFO", logger="celery_platform.circuits")
    breaker = circuit_breaker.CircuitBreaker(None, "bank.*", Breaker(failures=2, reset=60))
    assert [runs(breaker, error) for error in (OSError(), None, OSError(), OSError(), None)] == [True, True, True, True, False]
    clock.now += 60
    assert [runs(breaker, OSError()), runs(breaker)] == [True, False]
    clock.now += 60
    assert [runs(breaker), runs(breaker, OSError()), runs(breaker)] == [True, True, True]
    assert [record.args[1] for record in caplog.records] == ["open", "half-open", "open", "half-open", "closed"]


@pytest.mark.parametrize(("error", "is_failure"), [(Ignore(), False), (Retry(), False), (Retry(exc=OSError()), True), (SystemExit(), True)])
def test_control_flow_is_no_failure(clock, error, is_failure):
    breaker = circuit_breaker.CircuitBreaker(None, "*", Breaker(failures=1))
    runs(breaker, error)
    assert runs(breaker) != is_failure
