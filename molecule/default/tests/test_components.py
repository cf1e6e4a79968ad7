"""The component playbooks run alone on a deployed host."""

from __future__ import annotations

import pytest

from support.targets import slow_cases

testinfra_hosts = ["ansible://celery_worker"]
OTHERS = ["cleanup", "firewall", "flower", "monitoring", "packages", "pki", "prepare", "producers", "rabbitmq", "redis", "retire"]


@pytest.mark.parametrize("component", ["celery", *slow_cases(*OTHERS)])
def test_component_playbook_runs_alone(node, component):
    run = node.run_playbook(playbook=f"playbooks/{component}.yml")

    assert run.returncode == 0, run.stdout[-3000:] + run.stderr
    assert "ok: [" in run.stdout
