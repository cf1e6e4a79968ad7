"""Selects the tests that this scenario shares with other scenarios."""

import pytest


def pytest_itemcollected(item):
    # `make test-cluster` runs the same file on the quickstart host, in less than half the time.
    if item.path.name == "test_switch.py":
        item.add_marker(pytest.mark.slow)
