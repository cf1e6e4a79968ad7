"""The plays select their hosts without a warning, whichever optional groups the inventory omits."""

from __future__ import annotations

import pytest
import yaml
from ansible import constants
from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.template import Templar, trust_as_template

from support import REPOSITORY, preflight  # noqa: F401 - loads the collection's filters


def selected(hosts, groups):
    inventory = InventoryManager(DataLoader(), parse=False)
    for group, members in groups.items():
        inventory.add_group(group)
        for member in members:
            inventory.add_host(member, group)
    inventory.reconcile_inventory()
    variables = {"groups": inventory.get_groups_dict()}
    return [host.name for host in inventory.get_hosts(Templar(DataLoader(), variables=variables).template(trust_as_template(hosts)))]


@pytest.fixture(autouse=True)
def mismatch_is_an_error(monkeypatch):
    monkeypatch.setattr(constants, "HOST_PATTERN_MISMATCH", "error")


@pytest.mark.parametrize("markers", [[], ["celery_platform_selected", "_celery_platform_identified", "_migrate_failed"]])
def test_no_play_names_a_missing_group(markers):
    groups = {group: ["one"] for group in ("celery_platform", *markers)}
    # The playbook for containers refuses an inventory without a worker before it reaches its last play.
    files = [file for file in (REPOSITORY / "playbooks").glob("**/*.yml") if file.name != "compose.yml"]
    files = [file for file in files if file.parent.name in ("playbooks", "operations", "stages")]
    plays = [play for file in files for play in yaml.load(file.read_text(), yaml.CSafeLoader)]
    patterns = {play["hosts"] for play in plays if "hosts" in play}

    assert len(patterns) > 10
    for pattern in patterns:
        assert set(selected(pattern, groups)) <= {"one", "localhost"}, pattern


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("celery_worker:celery_beat", ["b", "a", "alias", "monitoring"]),
        ("celery_worker:rabbitmq:!celery_alias:!absent", ["b", "a"]),
        ("monitoring", []),
        ("celery_alias:!celery_worker", []),
    ],
)
def test_terms_of_a_pattern_are_groups(pattern, expected):
    groups = {"celery_worker": ["b", "a", "alias"], "celery_beat": ["a", "monitoring"], "celery_alias": ["alias"]}

    assert selected(f"{{{{ groups | celery_platform.stack._hosts('{pattern}') }}}}", groups) == expected
