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

    output = run.stdout + run.stderr
    assert (run.returncode, "Running the module through the agent" in output, "AnsiballZ" in output) == (0, True, False), output[-5000:]


@pytest.mark.slow
def test_results_are_the_same_without_the_agent(node, monkeypatch):
    # The hosts record the inventory's sources, and Molecule's run had a further source.
    node.converge()
    through_agent = results(node)
    monkeypatch.setenv("CELERY_PLATFORM_AGENT", "no")

    assert [(one, other) for one, other in zip(through_agent, results(node), strict=True) if one != other] == []
