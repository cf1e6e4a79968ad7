"""The Redis master and a RabbitMQ node are killed or frozen under a stream of tasks."""

import re
import time

import pytest

from support import team_repository
from support.cluster import REDIS, SENTINEL
from support.drills import KINDS, QUEUE, WORKER, Stream, frozen, killed, record
from support.nodes import wait_for
from support.rabbit import SERVICE, RabbitCluster

testinfra_hosts = ["ansible://data1"]


@pytest.fixture(scope="module")
def cluster(node, tmp_path_factory):
    return RabbitCluster(node.inventory, tmp_path_factory.mktemp("client"), data=("data1", "data2", "ops1"), workers=("data1",))


def fail_under_load(cluster, fault, name, unit):
    """Keep a service killed or frozen until every accepted task has run and has a result."""
    processes = [node.show(WORKER, "MainPID") for node in cluster.workers]
    with Stream(cluster.application, cluster.workers, rate=10, results=True, mixed=True) as stream, fault(cluster.nodes[name], unit):
        begun = time.time()
        stream.goes_on()
        wait_for("a periodic task", lambda: stream.periodic(since=begun), seconds=120, every=1)
        report = stream.report()
    record(f"{unit} {fault.__name__}", report)
    assert [node.show(WORKER, "MainPID") for node in cluster.workers] == processes
    assert tuple(report.kinds) == KINDS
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
        shown, code = node.type_make("status ARGS=--extra-vars=status_all=true")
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

    report = fail_under_load(cluster, killed, master, "redis-server")

    assert report.refused == []
    cluster.replicas_follow()
    assert cluster.master() != master
    assert cluster.refusals() == []


@pytest.mark.promise("A node is killed")
def test_no_task_is_lost_when_a_queue_leader_is_killed(cluster):
    leader = cluster.leader(QUEUE)

    fail_under_load(cluster, killed, leader, SERVICE)

    cluster.whole()
    assert cluster.leader(QUEUE) != leader


def test_every_rabbitmq_node_runs_the_watchdog(cluster):
    alive = cluster.ctl(
        "data1", "eval '[is_pid(rpc:call(Node, erlang, whereis, [celery_platform_watchdog])) || Node <- [node() | nodes()]].'"
    )
    assert alive == "[true,true,true]"


@pytest.mark.slow
@pytest.mark.promise("A node goes silent")
def test_all_kinds_of_tasks_run_while_a_rabbitmq_node_is_frozen(cluster):
    fail_under_load(cluster, frozen, cluster.leader(QUEUE), SERVICE)

    cluster.whole()


@pytest.mark.slow
@pytest.mark.promise("The master freezes")
def test_all_kinds_of_tasks_run_while_the_redis_master_is_frozen(cluster):
    cluster.replicas_follow()

    fail_under_load(cluster, frozen, cluster.master(), "redis-server")

    cluster.replicas_follow()


@pytest.mark.promise("`site.yml` runs after a failover")
def test_deploy_after_the_failovers_changes_nothing(cluster):
    master = cluster.master()

    assert team_repository.deploy() == []
    assert cluster.master() == master


def test_status_reports_no_problem_after_the_failovers(node):
    shown, code = node.type_make("status ARGS=--extra-vars=status_all=true")

    assert code == 0, shown
    assert len(re.findall(rf"^\S+ +{SERVICE} +running", shown, re.MULTILINE)) == 3, shown
