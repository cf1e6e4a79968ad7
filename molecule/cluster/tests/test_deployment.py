"""A new three-host deployment runs tasks, monitors itself and exposes only the declared ports."""

import json
import re
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cluster import Cluster
from support.nodes import wait_for
from support.prometheus import Prometheus
from support.rabbit import AMQPS

testinfra_hosts = ["ansible://ops1"]

#: The role passes this file to `rabbitmq_restart`. Without it, the module would record another fingerprint for epmd than a deploy does.
EPMD_SANDBOX = "/etc/systemd/system/epmd.service.d/celery-platform.conf"


def test_demo_runs_tasks_in_every_queue(node):
    shown, code = node.type_make("demo")

    assert code == 0, shown
    assert re.findall(r"^│ (\w+) +│ 20 +│ 20 +│ 0 ", shown, re.MULTILINE) == ["critical", "default", "batch"]


def test_first_deploy_spreads_queue_leaders(node):
    # A busy machine can cause later elections, so read the distribution that the deploy found when it had finished.
    host = Cluster.host(node.inventory, "data1").host
    journal = host.check_output("journalctl --output=cat --identifier=ansible-celery_platform.stack.rabbitmq_rebalance")
    leaders = json.loads(re.findall("Queue leaders per node: (.*)", journal)[0])

    assert sorted(leaders) == ["rabbit@data1", "rabbit@data2", "rabbit@ops1"]
    assert max(leaders.values()) - min(leaders.values()) <= 1, leaders
    assert sum(leaders.values()) >= 32


def test_rabbitmq_has_its_disk_guard(node):
    # tests/integration/test_rabbitmq_disk_guard.py fills the disk.
    assert "celery_platform_disk_guard" in node.host.check_output("rabbitmqctl eval 'logger:get_primary_config().'")


def test_rabbitmq_is_not_restarted_without_the_space_to_start(node):
    before = node.show("rabbitmq-server", "InvocationID")
    # A sparse file takes no space. Because it is newer than the process, it also makes a restart due.
    log = "/var/lib/rabbitmq/mnesia/test.wal"
    node.host.check_output(f"truncate --size=15T {log}")
    try:
        arguments = f"service=rabbitmq-server.service node=rabbit@ops1 files={log} port_mapper_files={EPMD_SANDBOX}"
        result = node.host.ansible("celery_platform.stack.rabbitmq_restart", arguments, check=False, become=True)
    finally:
        node.host.check_output(f"rm {log}")

    assert re.search(r"was not restarted. RabbitMQ needs \d+ MB free in /var/lib/rabbitmq/mnesia", result["msg"])
    assert node.show("rabbitmq-server", "InvocationID") == before


@pytest.mark.promise("All Prometheus targets are up")
def test_every_prometheus_target_is_up(node):
    prometheus = Prometheus(node)
    jobs = {"alertmanager", "blackbox", "celery", "certificates", "node", "prometheus", "rabbitmq", "rabbitmq_detailed", "redis"}

    def down():
        return prometheus.query("up == 0 or probe_success == 0")

    wait_for("a scrape of each job", lambda: {series["metric"]["job"] for series in prometheus.query("up")} >= jobs, seconds=120, every=2)
    wait_for("all targets", lambda: not down(), seconds=60, every=2, why=down)
    assert len(prometheus.query("celery_worker_up == 1")) == 3


def test_only_declared_ports_are_reachable_from_outside(node):
    listening = sorted({int(line.split()[3].rpartition(":")[2]) for line in node.host.check_output("ss -Hltn").splitlines()})

    def is_open(port):
        with socket.socket() as client:
            client.settimeout(3)
            return client.connect_ex((node.address, port)) == 0

    with ThreadPoolExecutor(len(listening)) as pool:
        reachable = {port for port, found in zip(listening, pool.map(is_open, listening), strict=True) if found}

    assert AMQPS in listening
    # The scenario's inventory opens Redis and Sentinel to this machine.
    assert reachable == {22, 443, 6379, 26379}


def test_brokers_listen_only_on_the_internal_network(node):
    listeners = node.host.check_output("ss -Hltn")

    assert (f"{node.address}:{AMQPS}" in listeners, f"{node.public_address}:" in listeners) == (True, False), listeners


def test_firewall_that_blocks_a_worker_is_not_kept(node):
    rules = "nft --stateless list chain inet celery_platform input"
    before = node.host.check_output(rules)
    settings = {"firewall_extra_rules": [f"tcp dport {AMQPS} drop"], "firewall_rollback_seconds": 30}

    run = node.run_playbook("--limit=data1,ops1", "-e", json.dumps(settings), playbook="playbooks/firewall.yml")

    wait_for("the rollback", lambda: node.host.check_output(rules) == before, seconds=60, every=2)
    assert run.returncode == 2
    assert f"data1 cannot reach port {AMQPS} of ops1 ({node.name}) from " in run.stdout, run.stdout[-3000:]
