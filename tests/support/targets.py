"""Markers that keep a test out of `make test`. pyproject.toml describes them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

import pytest

from prerequisites import RELEASES, obstacle

#: `make drills` repeats each fault more often, and checks recovery times.
FULL = "DRILLS" in os.environ
#: `make test-all` tries more random inputs.
ALL = FULL or bool(os.environ.get("TEST_ALL"))
#: `make test-release` adds the slow tests that are not marked `nightly`.
RELEASE = bool(os.environ.get("TEST_RELEASE"))
#: Whether the last release has already deployed the host of the scenario `default`.
UPGRADE = os.environ.get("TEST_UPGRADE") == "yes"
#: The release check runs each test file once for each of these variants that appears in its case names.
VARIANTS = re.compile("|".join([r"redis|rabbitmq|sentinel|prefork|threads|solo|gevent|core-[\d.]+", *RELEASES, *RELEASES.values()]))
#: With `--no-loadscope-reorder`, these files start first, in this order. A missing entry only costs time.
LONGEST_FILES = (
    "runtime/tests/integration/compatibility/test_generated.py",
    "runtime/tests/integration/compatibility/test_generated_outages.py",
    "tests/integration/test_init_command.py",
    "runtime/tests/integration/test_recorded_runs.py",
    "tests/integration/test_rollback_playbook.py",
    "runtime/tests/integration/test_redis_transport.py",
    "tests/integration/test_rabbitmq_definitions.py",
    "tests/integration/test_inspection.py",
    "runtime/tests/integration/test_commands.py",
    "tests/integration/test_rabbitmq_forget.py",
    "tests/integration/test_direct.py",
    "runtime/tests/integration/test_result_outage.py",
    "runtime/tests/integration/test_producer.py",
    "tests/integration/test_plain_clients.py",
    "tests/integration/test_hardened_hosts.py",
    "tests/integration/test_variables_command.py",
    "runtime/tests/integration/test_growth.py",
    "tests/integration/test_lock_indexes.py",
    "tests/integration/test_plain_services.py",
    "runtime/tests/integration/test_beat_outages.py",
    "tests/integration/test_collection.py",
    "tests/integration/test_stored_data_code.py",
    "tests/integration/test_inventory_order.py",
    "tests/integration/test_rabbitmq_disk_guard.py",
)

only_in_drills = pytest.mark.drill
only_in_test_all = pytest.mark.slow
#: Marks lab modules whose quick cases also work with Redis only as the result backend. Switching the broker takes minutes.
redis_broker_in_test_all = [pytest.mark.broker("redis")] if ALL else []


def require(*needs: str) -> None:
    """Skip the running test unless this machine has these prerequisites. A helper uses this in place of the marker `needs`."""
    for reason in filter(None, map(obstacle, needs)):
        pytest.skip(reason)


def default_selection() -> str:
    """Return the marker expression for a run without `-m`."""
    if FULL:
        return "not vm"
    if RELEASE:
        return "not drill and not vm and not nightly"
    return "not drill and not vm" if ALL else "not drill and not slow"


def further_cases(items: list[pytest.Item]) -> Iterator[pytest.Item]:
    """Yield the slow integration cases whose test function and variants (broker, pool, release, Ansible) other cases already cover."""
    seen: set[tuple[str, str]] = set()
    for item in sorted(items, key=lambda item: bool(item.get_closest_marker("slow"))):
        markers = {marker.name for marker in item.iter_markers()}
        # Compatibility cases are never redundant, because each tests a different application.
        if "integration" in markers and "nightly" not in markers and item.path.parent.name != "compatibility":
            function, _, case = item.name.partition("[")
            covered = {(str(item.path), name) for name in (function, *VARIANTS.findall(case))}
            if covered <= seen and "slow" in markers:
                yield item
            seen |= covered


def slow_cases(*cases: object) -> list[object]:
    """Return further cases for `parametrize`, which `make test` leaves out."""
    return [pytest.param(*(case if isinstance(case, tuple) else [case]), marks=only_in_test_all) for case in cases]


def nightly_except(cases: list[object], *names: str) -> list[object]:
    """Return cases for `parametrize`. Cases that are not in `names` are marked `nightly`, so the release check skips them."""
    assert set(names) <= set(map(str, cases))
    return [pytest.param(case, id=str(case), marks=() if str(case) in names else pytest.mark.nightly) for case in cases]


def on_redis_first(fixture: str) -> pytest.MarkDecorator:
    """Parametrize a fixture by broker for a test that barely depends on the broker. Only `make test-all` runs the RabbitMQ case."""
    return pytest.mark.parametrize(fixture, ["redis", pytest.param("rabbitmq", marks=only_in_test_all)], indirect=True)
