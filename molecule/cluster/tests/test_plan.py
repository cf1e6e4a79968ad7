"""The plan of a dry run is true on three hosts, also for RabbitMQ, certificates and a new worker host. See support/plans.py."""

import pytest

from support import plans
from support.cluster import Cluster

testinfra_hosts = ["ansible://data1"]


@pytest.mark.slow
@pytest.mark.parametrize("case", plans.cases(plans.CLUSTER_CHANGES))
def test_plan_and_summary_name_what_the_deploy_does(node, case, tmp_path):
    nodes = {name: Cluster.host(node.inventory, name) for name in ("data1", "data2", "ops1")}

    plans.assert_plan_is_true(nodes, case, tmp_path)
