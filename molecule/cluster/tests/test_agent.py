"""The agent changes no result of site.yml, with real SSH and a sudo user."""

import json

import pytest

testinfra_hosts = ["ansible://ops1"]

#: These report clocks, counters, free space or the run's own ID.
VARYING = ("gather_facts", "setup", "probe_roles", "deploy_lock")


def results(node):
    run = node.run_playbook(playbook="site.yml", callback="ansible.posix.json")
    assert run.returncode == 0, run.stdout[-5000:] + run.stderr
    return [
        (task["task"]["name"], host, sorted(result) if result["action"].endswith(VARYING) else result)
        for play in json.loads(run.stdout)["plays"]
        for task in play["tasks"]
        for host, result in sorted(task["hosts"].items())
    ]


def test_modules_run_through_the_agent(node):
    run = node.run_playbook("-vvv", playbook="playbooks/operations/history.yml")

    assert (run.returncode, "Running the module through the agent" in run.stdout) == (0, True), run.stdout[-5000:] + run.stderr


@pytest.mark.slow
def test_results_are_the_same_without_the_agent(node, monkeypatch):
    through_agent = results(node)
    monkeypatch.setenv("CELERY_PLATFORM_AGENT", "no")

    assert through_agent == results(node)
