"""The circuit breaker of a worker without Redis."""

from contextlib import suppress
from types import SimpleNamespace

import pytest
from celery.exceptions import Ignore, Retry

from celery_platform._resilience import circuit_breaker
from celery_platform._resilience.capacity import Capacity, Permit
from celery_platform._resilience.gates import Gate
from celery_platform._resilience.runs import Runs, ticket_for
from celery_platform._resilience.slot_store import Holder
from celery_platform.settings import Breaker, Settings


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=1000)
    monkeypatch.setattr(circuit_breaker, "time", SimpleNamespace(monotonic=lambda: clock.now))
    return clock


def runs(breaker, error=None):
    """Return whether the breaker lets a task run that then raises the error."""
    capacity, pool = breaker
    permit = capacity.take(Gate(breaker="*"), Holder.new("1", "bank", "worker"))
    if isinstance(permit, Permit):
        with suppress(type(error)), pool.running(permit.gate, ticket_for(permit), "1"):
            if error:
                raise error
    return isinstance(permit, Permit)


def worker_with(breaker):
    settings = Settings(application="x", broker_url="memory://", breakers={"*": breaker})
    capacity = Capacity(settings, None)
    return capacity, Runs(settings, None, capacity.circuits)


def test_circuit_opens_after_consecutive_failures_and_a_trial_decides(clock, caplog):
    caplog.set_level("INFO", logger="celery_platform.circuits")
    breaker = worker_with(Breaker(failures=2, reset=60))
    assert [runs(breaker, error) for error in (OSError(), None, OSError(), OSError(), None)] == [True, True, True, True, False]
    clock.now += 60
    assert [runs(breaker, OSError()), runs(breaker)] == [True, False]
    clock.now += 60
    assert [runs(breaker), runs(breaker, OSError()), runs(breaker)] == [True, True, True]
    assert [record.args[1] for record in caplog.records] == ["open", "half-open", "open", "half-open", "closed"]


@pytest.mark.parametrize(("error", "is_failure"), [(Ignore(), False), (Retry(), False), (Retry(exc=OSError()), True), (SystemExit(), True)])
def test_control_flow_is_no_failure(clock, error, is_failure):
    breaker = worker_with(Breaker(failures=1))
    runs(breaker, error)
    assert runs(breaker) != is_failure
