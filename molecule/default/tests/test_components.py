"""The component playbooks run alone on a deployed host."""

from __future__ import annotations

import pytest

from support import REPOSITORY
from support.targets import slow_cases

testinfra_hosts = ["ansible://celery_worker"]
OTHERS = {path.stem for path in REPOSITORY.glob("playbooks/[!_]*.yml")} - {"celery", "init", "lab", "site"}


@pytest.mark.parametrize("component", ["celery", *slow_cases(*sorted(OTHERS))])
def test_component_playbook_runs_alone_and_changes_nothing(node, component):
    assert node.converge(playbook=f"playbooks/{component}.yml")["changed"] == []
