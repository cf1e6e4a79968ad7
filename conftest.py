"""Marks each test with its tier, and selects the default tests when pytest is run without `-m`."""

from __future__ import annotations

import pytest
from ansible.plugins.loader import init_plugin_loader

from helpers import REPOSITORY
from helpers.targets import default_selection

# Lets tests import plugins as Ansible does, from ansible_collections.celery_platform.stack.
init_plugin_loader([str(REPOSITORY / "collections")])

#: Directory name: the markers of the tests below it.
TIERS = {"unit": ["unit"], "integration": ["integration"], "e2e": ["e2e", "slow"], "vm": ["vm", "slow"], "molecule": ["e2e"]}


def pytest_configure(config: pytest.Config) -> None:
    config.option.markexpr = config.option.markexpr or default_selection()


# pytest evaluates `-m` in the same hook, so the markers must be added first.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        path = item.path.relative_to(REPOSITORY)
        markers = next((TIERS[name] for name in path.parent.parts if name in TIERS), None)
        if not markers:
            raise pytest.UsageError(f"{path} belongs to no tier. Move it to a directory named {', '.join(TIERS)}.")
        for marker in markers:
            item.add_marker(marker)
