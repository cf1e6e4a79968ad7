"""The component playbooks run alone on a deployed host."""

from __future__ import annotations

import json

import pytest

from support.targets import only_in_test_all, slow_cases

testinfra_hosts = ["ansible://celery_worker"]
OTHERS = ["cleanup", "firewall", "flower", "monitoring", "packages", "pki", "prepare", "producers", "rabbitmq", "redis", "retire"]


@pytest.mark.parametrize("component", ["celery", *slow_cases(*OTHERS)])
def test_component_playbook_runs_alone(node, component):
    run = node.run_playbook(playbook=f"playbooks/{component}.yml")

    assert run.returncode == 0, run.stdout[-3000:] + run.stderr
    assert "ok: [" in run.stdout


@only_in_test_all
def test_deploy_commands_run_when_celery_follows_prepare(node):
    commands = json.dumps({"celery_app_deploy_commands": ["python -c pass"]})

    run = node.run_playbook("playbooks/celery.yml", "-e", commands, playbook="playbooks/prepare.yml")

    assert run.returncode == 0, run.stdout[-3000:] + run.stderr
    assert "changed: [quickstart] => (item=command 1)" in run.stdout
