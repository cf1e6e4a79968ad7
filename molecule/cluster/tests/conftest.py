"""Selects and orders the scenario's tests."""

import pytest

#: The test of test_console.py that checks behaviour which is particular to RabbitMQ, and is quick enough for CI.
CONSOLE_IN_CI = "test_mistyped_id"


def pytest_itemcollected(item):
    # The quickstart host runs the same files, in less than half the time.
    if item.path.name == "test_switch.py" or (item.path.name == "test_console.py" and item.get_closest_marker("slow")):
        item.add_marker(pytest.mark.nightly)
    elif item.path.name == "test_console.py" and not item.name.startswith(CONSOLE_IN_CI):
        item.add_marker(pytest.mark.slow)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: item.path.name == "test_uninstall.py")
