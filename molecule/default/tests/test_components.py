"""The component playbooks run alone on a deployed host. In CI, molecule/cluster/tests/test_join.py runs one of them."""

from __future__ import annotations

import pytest

from support.targets import only_in_test_all

testinfra_hosts = ["ansible://celery_worker"]
PLAYBOOKS = [
    "celery",
    "cleanup",
    "firewall",
    "flower",
    "monitoring",
    "packages",
    "pki",
    "prepare",
    "producers",
    "rabbitmq",
    "redis",
    "retire",
]


@only_in_test_all
@pytest.mark.parametrize("component", PLAYBOOKS)
def test_component_playbook_runs_alone(node, component):
    run = node.run_playbook(playbook=f"playbooks/{component}.yml")

    assert run.returncode == 0, run.stdout[-3000:] + run.stderr
    assert "ok: [" in run.stdout
