"""Selects and orders the scenario's tests."""

import pytest

from support.targets import UPGRADE


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    # molecule/run counts a skipped test as a failure, so leave out the upgrade's test unless the last release has deployed the host.
    if not UPGRADE:
        items[:] = [item for item in items if item.path.name != "test_after_upgrade.py"]
    # Without its slow cases, test_plan.py leaves the host with changed settings.
    items.sort(key=lambda item: item.path.name == "test_plan.py")
