"""Hosts that have a single role reach only the services of that role."""

import pytest

CONNECT = "timeout 4 bash -c '</dev/tcp/%s/%s'"


def test_application_reaches_only_its_brokers_and_its_resolver(cluster):
    host, monitoring = cluster.application.host, cluster.host(cluster.inventory, "ops1")

    for node in cluster.nodes.values():
        for port in (5671, 6379):
            host.check_output("celery-exec " + CONNECT % (node.address, port))
    host.check_output("celery-exec getent hosts %s", cluster.containers["ops1"])
    host.check_output(CONNECT % (monitoring.address, 22))
    assert host.run("celery-exec " + CONNECT % (monitoring.address, 22)).failed


@pytest.mark.parametrize("port", [4369, 25672])
def test_only_rabbitmq_nodes_reach_the_cluster_ports(cluster, port):
    connect = CONNECT % (cluster.nodes["data1"].address, port)

    assert cluster.nodes["data2"].host.run(connect).succeeded
    assert cluster.application.host.run(connect).failed
