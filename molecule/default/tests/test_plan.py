"""The plan of a dry run is true on one host. support/plans.py generates the changes."""

import json
import re

import pytest

from support import plans

testinfra_hosts = ["ansible://celery_worker"]

FIRST, *OTHERS = plans.cases(plans.CHANGES)


def test_role_in_a_custom_play_reports_a_planned_restart_and_hides_secrets(node, tmp_path):
    (play := tmp_path / "own.yml").write_text("- {hosts: celery_worker, become: true, roles: [celery_platform.stack.celery_worker]}")
    variables = {"celery_app_environment": {"REGION": "south"}, "celery_app_deploy_commands": ["true {{ 'Pass' ~ 'word91' }}"]}

    run = node.run_playbook("--check", "--extra-vars", json.dumps(variables), playbook=str(play))

    output = plans.without_colours(run.stdout)
    assert re.search(r"Start the services with the new revision.*\nchanged: ", output), output[-3000:] + run.stderr
    assert ("(item=command 1)" in output, "Password91" in output) == (True, False)


@pytest.mark.promise("A dry run ends with a plan")
@pytest.mark.parametrize("case", [FIRST, *(pytest.param(case, marks=pytest.mark.slow) for case in OTHERS)])
def test_plan_and_summary_name_what_the_deploy_does(node, case, tmp_path):
    plans.assert_plan_is_true({node.variables["inventory_hostname"]: node}, case, tmp_path)
