"""The plan of a dry run is true on one host. support/plans.py generates the changes."""

import pytest

from support import plans

testinfra_hosts = ["ansible://celery_worker"]

*CASES, BACK = plans.cases(plans.CHANGES)
#: The number of changes that CI deploys before it returns to the inventory.
IN_CI = 1


@pytest.mark.promise("A dry run ends with a plan")
@pytest.mark.parametrize("case", [*CASES[:IN_CI], *(pytest.param(case, marks=pytest.mark.slow) for case in CASES[IN_CI:]), BACK])
def test_plan_and_summary_name_what_the_deploy_does(node, case, tmp_path):
    plans.assert_plan_is_true({node.variables["inventory_hostname"]: node}, case, tmp_path)
