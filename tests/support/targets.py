"""Markers that keep a test out of `make test`. pyproject.toml describes them."""

from __future__ import annotations

import os

import pytest

from prerequisites import obstacle

#: `make drills` repeats each fault more often, and checks recovery times.
FULL = "DRILLS" in os.environ
#: `make test-all` tries more random inputs.
ALL = FULL or bool(os.environ.get("TEST_ALL"))

only_in_drills = pytest.mark.drill
only_in_test_all = pytest.mark.slow
#: For lab modules whose quick cases also hold with Redis as the result backend. Switching the broker takes minutes.
redis_broker_in_test_all = [pytest.mark.broker("redis")] if ALL else []


def require(*needs: str) -> None:
    """Skip the running test unless this machine has these prerequisites. A helper uses this in place of the marker `needs`."""
    for reason in filter(None, map(obstacle, needs)):
        pytest.skip(reason)


def default_selection() -> str:
    """Return the marker expression for a run without `-m`."""
    if FULL:
        return "not vm"
    return "not drill and not vm" if ALL else "not drill and not slow"


def slow_cases(*cases: object) -> list[object]:
    """Return further cases for `parametrize`, which `make test` leaves out."""
    return [pytest.param(*(case if isinstance(case, tuple) else [case]), marks=only_in_test_all) for case in cases]


def on_redis_first(fixture: str) -> pytest.MarkDecorator:
    """Leave to `make test-all` what a test shows on RabbitMQ: little in it depends on the broker, which is the fixture's parameter."""
    return pytest.mark.parametrize(fixture, ["redis", pytest.param("rabbitmq", marks=only_in_test_all)], indirect=True)
