"""One host with RabbitMQ, Redis, TLS, the firewall, Flower and monitoring."""

import re
import socket

import pytest

from support.drills import drill
from support.nodes import wait_for
from support.prometheus import Prometheus
from support.rabbit import AMQPS, SERVICE

testinfra_hosts = ["ansible://ops1"]


def test_demo_runs_tasks_in_every_queue(node):
    shown, code = node.type_make("demo")

    assert code == 0, shown
    assert re.findall(r"^│ (\w+) +│ 20 +│ 20 +│ 0 ", shown, re.MULTILINE) == ["critical", "default", "batch"]


def test_status_reports_no_problem(node):
    shown, code = node.type_make("status")

    assert code == 0, shown
    assert re.search(rf"^\S+ +{SERVICE} +running", shown, re.MULTILINE), shown


@pytest.mark.promise("All Prometheus targets are up")
def test_every_prometheus_target_is_up(node):
    prometheus = Prometheus(node)
    jobs = {"alertmanager", "blackbox", "celery", "certificates", "node", "prometheus", "rabbitmq", "rabbitmq_detailed", "redis"}

    def down():
        return prometheus.query("up == 0 or probe_success == 0")

    wait_for("a scrape of each job", lambda: {series["metric"]["job"] for series in prometheus.query("up")} >= jobs, seconds=120, every=2)
    wait_for("all targets", lambda: not down(), seconds=60, every=2, why=down)
    assert len(prometheus.query("celery_worker_up == 1")) == 3


def test_only_ssh_and_the_proxy_are_reachable_from_outside(node):
    listening = {int(line.split()[3].rpartition(":")[2]) for line in node.host.check_output("ss -Hltn").splitlines()}

    def is_open(port):
        with socket.socket() as client:
            client.settimeout(1)
            return client.connect_ex((node.address, port)) == 0

    assert AMQPS in listening
    assert set(filter(is_open, listening)) == {22, 443}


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


@pytest.mark.promise("The node of a single-host deployment is killed")
def test_no_accepted_task_is_lost_when_rabbitmq_is_killed(node):
    def kill():
        before = node.show(SERVICE, "InvocationID")
        node.host.check_output(f"systemctl kill --signal=KILL {SERVICE}")
        wait_for("a restart", lambda: node.show(SERVICE, "InvocationID") != before, seconds=60, every=1)

    def running():
        wait_for("RabbitMQ", lambda: node.show(SERVICE, "ActiveState")["ActiveState"] == "active", seconds=180, every=1)

    assert drill("RabbitMQ, only node killed", [node], kill, running).lost == []
