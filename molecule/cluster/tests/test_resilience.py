"""The Redis master and a RabbitMQ node are killed under a stream of tasks."""

import re

import pytest

from support.cluster import REDIS, SENTINEL
from support.drills import QUEUE, Stream
from support.nodes import wait_for
from support.rabbit import SERVICE, RabbitCluster

testinfra_hosts = ["ansible://data1"]


@pytest.fixture(scope="module")
def cluster(node, tmp_path_factory):
    return RabbitCluster(node.inventory, tmp_path_factory.mktemp("client"), data=("data1", "data2", "ops1"), workers=("data1",))


def kill_under_load(cluster, name, unit):
    """Kill a service, and keep it down until tasks flow again. Every accepted task must run and have a result.

    If systemd restarted the service at once, the test would also pass without a failover.
    """
    node, drop_in = cluster.nodes[name], f"/run/systemd/system/{unit}.service.d/zz-stay-down.conf"
    node.write(drop_in, "[Service]\nRestart=no\n")
    node.host.check_output("systemctl daemon-reload")
    try:
        with Stream(cluster.application, cluster.workers, rate=10, results=True) as stream:
            node.host.check_output(f"systemctl kill --signal=KILL {unit}")
            wait_for(f"{unit} to be down", lambda: node.show(unit, "ActiveState")["ActiveState"] == "failed")
            stream.goes_on()
            report = stream.report()
        assert node.show(unit, "ActiveState")["ActiveState"] == "failed"
    finally:
        node.host.check_output(f"rm {drop_in} && systemctl daemon-reload && systemctl start {unit}")
    assert (report.lost, report.without_result, report.failed) == ([], [], [])
    return report


def test_redis_and_sentinel_refuse_clients_without_tls_certificate_or_password(cluster):
    for port in (REDIS, SENTINEL):
        assert cluster.say("data2", port, "PING", tls=False) == [""]
        assert cluster.say("data2", port, "PING") == [""]
        assert cluster.say("data2", port, "PING", certificate=cluster.certificate)[0].startswith("-NOAUTH")


@pytest.mark.slow
def test_status_reports_a_disk_alarm(node):
    limit = node.host.check_output("rabbitmqctl eval 'rabbit_disk_monitor:get_disk_free_limit().'")
    node.host.check_output(f"rabbitmqctl set_disk_free_limit {10**18}")
    try:
        shown, code = node.type_make("status")
    finally:
        node.host.check_output(f"rabbitmqctl set_disk_free_limit {limit}")
    wait_for("all workers", lambda: node.host.run("celery-exec celery inspect ping").stdout.count("pong") == 3, seconds=120, every=2)

    assert code != 0, shown
    assert re.search(r"BLOCKING PUBLISHERS .* disk ALARM", shown), shown
    assert re.search(r"\bcritical +\d", shown), shown


@pytest.mark.promise("The master is killed")
def test_no_task_or_result_is_lost_when_the_redis_master_is_killed(cluster):
    cluster.replicas_follow()
    cluster.forget_refusals()
    master = cluster.master()

    report = kill_under_load(cluster, master, "redis-server")

    assert report.refused == []
    cluster.replicas_follow()
    assert cluster.master() != master
    assert cluster.refusals() == []


@pytest.mark.promise("A node is killed")
def test_no_task_is_lost_when_a_queue_leader_is_killed(cluster):
    leader = cluster.leader(QUEUE)

    kill_under_load(cluster, leader, SERVICE)

    cluster.whole()
    assert cluster.leader(QUEUE) != leader


@pytest.mark.promise("`site.yml` runs after a failover")
def test_deploy_after_the_failovers_changes_nothing(cluster):
    master = cluster.master()

    assert cluster.application.converge()["changed"] == []
    assert cluster.master() == master


def test_status_reports_no_problem_after_the_failovers(node):
    shown, code = node.type_make("status")

    assert code == 0, shown
    assert len(re.findall(rf"^\S+ +{SERVICE} +running", shown, re.MULTILINE)) == 3, shown
