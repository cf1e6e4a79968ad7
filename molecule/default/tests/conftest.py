"""Selects the test of the upgrade only if the last release has deployed the host."""

from support.targets import UPGRADE


def pytest_collection_modifyitems(items):
    # molecule/run counts a skipped test as a failure.
    if not UPGRADE:
        items[:] = [item for item in items if item.path.name != "test_after_upgrade.py"]
