"""Adds a second worker host to the deployment. All tests in this directory are slow."""

from pathlib import Path

import pytest
import yaml

from support.rabbit import AMQPS, DISTRIBUTION, METRICS, RabbitCluster


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.slow)


@pytest.fixture(scope="session", autouse=True)
def cluster(request, tmp_path_factory):
    inventory = Path(request.config.getoption("ansible_inventory")).resolve()
    cluster = RabbitCluster(inventory, tmp_path_factory.mktemp("client"), data=("data1", "data2", "ops1"), workers=("data1", "data2"))
    # A lab that was kept for debugging has the host already.
    if not cluster.workers[1].host.exists("celery-exec"):
        flows = yaml.safe_load((inventory / "group_vars/all/test.yml").read_text())["firewall_flows"]
        flows += [flows[0] | {"name": f"tests of port {port}", "port": port} for port in (AMQPS, DISTRIBUTION, METRICS)]
        flows += [{"name": "tests of certificates", "port": 4433, "from": ["pki"], "to": ["pki"]}]
        (inventory / "group_vars/all/test_flows.yml").write_text(yaml.safe_dump({"firewall_flows": flows}))
        groups = {group: {"hosts": {"data2": None}} for group in ("celery_worker", "celery_beat")}
        (inventory / "test_workers.yml").write_text(yaml.safe_dump(groups))
        cluster.application.converge()
    return cluster
