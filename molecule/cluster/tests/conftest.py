"""Selects and orders the scenario's tests."""

import pytest


def pytest_itemcollected(item):
    # The quickstart host runs the same files, in less than half the time.
    if item.path.name == "test_switch.py" or (item.path.name == "test_console.py" and item.get_closest_marker("slow")):
        item.add_marker(pytest.mark.nightly)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: item.path.name == "test_uninstall.py")
