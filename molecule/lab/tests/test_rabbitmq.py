"""RabbitMQ's nodes are one cluster whatever happens to one of them, and let in only whom they know, over TLS."""

from __future__ import annotations

import json
import re
import socket
import ssl
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import amqp
import pytest

from support.authority import Authority
from support.nodes import Node, texts, with_groups
from support.packages import newer_packages
from support.rabbit import AMQPS, DISTRIBUTION, METRICS, SERVICE, VHOST, RabbitCluster
from support.targets import only_in_drills, only_in_test_all

testinfra_hosts = ["ansible://data1"]
pytestmark = pytest.mark.broker("rabbitmq")

ONLY = "--tags=rabbitmq"
QUEUE = "critical"
NODES = ["rabbit@data1", "rabbit@data2", "rabbit@data3"]
RESTARTED = "rabbitmq : Restart nodes whose changes require a restart"
REBALANCED = "rabbitmq : Configure the distribution of queue leaders"


def pids(cluster: RabbitCluster) -> dict[str, str]:
    return {name: node.show(SERVICE, "MainPID")["MainPID"] for name, node in cluster.nodes.items()}


def assert_even(leaders: dict[str, int]) -> None:
    assert sorted(leaders) == NODES
    assert max(leaders.values()) - min(leaders.values()) <= 1, leaders


def current_leaders(cluster: RabbitCluster) -> Counter[str]:
    return Counter(queue["leader"] for queue in cluster.queues("data1"))


@pytest.fixture
def kept(cluster: RabbitCluster) -> Iterator[Callable[[], int]]:
    """Put messages into a queue of the application that nobody consumes; return what counts those that are left."""
    count = 200
    connection = cluster.connect("data1", "administrator", cluster.secrets["vault_rabbitmq_administrator_password"], confirm_publish=True)
    channel = connection.channel()
    channel.queue_declare("test", durable=True, auto_delete=False, arguments={"x-queue-type": "quorum"})
    for number in range(count):
        channel.basic_publish(amqp.Message(str(number), delivery_mode=2), "", "test")
    connection.close()

    def left() -> int:
        again = cluster.connect("data1", "administrator", cluster.secrets["vault_rabbitmq_administrator_password"])
        got = 0
        reader = again.channel()
        while reader.basic_get("test", no_ack=True):
            got += 1
        again.close()
        return got - count

    yield left
    cluster.ctl("data1", f"delete_queue --vhost={VHOST} test")


@pytest.fixture
def other_inventory(cluster: RabbitCluster, tmp_path: Path) -> Callable[[list[str]], Node]:
    """Return a function that makes an inventory in which other hosts have RabbitMQ, and returns the host that runs playbooks with it."""

    def change(hosts: list[str]) -> Node:
        inventory = with_groups(cluster.application.inventory, tmp_path / "-".join(hosts), rabbitmq=hosts)
        return cluster.host(inventory, "app1")

    return change


# --- What it is ---


def test_all_nodes_are_one_cluster(cluster: RabbitCluster) -> None:
    for name in cluster.nodes:
        status = cluster.ask(name, "cluster_status")
        assert sorted(status["disk_nodes"]) == sorted(status["running_nodes"]) == NODES
        assert (status["partitions"], status["alarms"]) == ({}, [])


def test_there_are_only_the_users_and_vhosts_of_the_inventory(cluster: RabbitCluster) -> None:
    assert {user["user"] for user in cluster.ask("data1", "list_users")} == {"administrator", "orders", "monitoring"}
    assert [vhost["name"] for vhost in cluster.ask("data1", "list_vhosts name")] == [VHOST]


def test_it_listens_only_where_it_is_encrypted_or_the_host_itself(cluster: RabbitCluster) -> None:
    for node in cluster.nodes.values():
        sockets = node.host.check_output("ss -tlnpH").splitlines()
        listening = {line.split()[3] for line in sockets}
        erlang = {line.split()[3].rpartition(":") for line in sockets if "beam.smp" in line}
        assert {int(port) for address, _, port in erlang if not address.startswith("127.")} == {AMQPS, METRICS, DISTRIBUTION}
        assert f"{node.address}:4369" in listening
        assert not {"0.0.0.0:4369", "*:4369", "[::]:4369"} & listening


def test_dead_letters_are_kept_for_so_long_and_so_many(cluster: RabbitCluster) -> None:
    policies = {policy["name"]: json.loads(policy["definition"]) for policy in cluster.ask("data1", f"list_policies --vhost={VHOST}")}
    applied = {queue["name"]: queue["policy"] for queue in cluster.ask("data1", f"list_queues --vhost={VHOST} name policy")}
    assert policies[applied["dead-letters"]] == {"message-ttl": 90 * 24 * 3600 * 1000, "max-length": 10_000}


def test_its_sandbox_is_tight(cluster: RabbitCluster) -> None:
    for node in cluster.nodes.values():
        shown = node.host.check_output(f"systemd-analyze security {SERVICE} --no-pager | tail -1")
        assert float(shown.rpartition("service: ")[2].split()[0]) <= 1.5


def test_the_cookie_is_known_only_to_the_node(cluster: RabbitCluster) -> None:
    for node in cluster.nodes.values():
        file = node.host.file("/var/lib/rabbitmq/.erlang.cookie")
        assert (file.user, file.mode) == ("rabbitmq", 0o400)
        assert file.content_string == cluster.secrets["vault_rabbitmq_cookie"]
        seen = node.host.check_output(
            "cat /proc/[0-9]*/cmdline /etc/rabbitmq/* /etc/systemd/system/rabbitmq-server.service.d/* | tr '\\0' ' '"
        )
        for name, secret in texts(cluster.secrets).items():
            assert secret not in seen, name


# --- Whom it lets in ---


def test_a_client_may_verify_each_node_by_the_name_that_all_share(cluster: RabbitCluster) -> None:
    for name in cluster.nodes:
        cluster.connect(name, server_name="rabbitmq.internal").close()
        with pytest.raises(ssl.SSLCertVerificationError):
            cluster.connect(name, server_name="rabbitmq.example")


@pytest.mark.parametrize("port", [AMQPS, DISTRIBUTION, METRICS])
@pytest.mark.promise("A client connects to a broker")
def test_strangers_are_refused(cluster: RabbitCluster, port: int) -> None:
    stranger = cluster.save("stranger", Authority().issue(["orders"]))
    for node in cluster.nodes.values():
        assert answer(cluster, node.address, port, cluster.certificate) != "", "with a certificate it would have answered"
        assert answer(cluster, node.address, port, None) == ""
        assert answer(cluster, node.address, port, stranger) == ""
        assert answer(cluster, node.address, port, cluster.certificate, ssl.TLSVersion.TLSv1_1) == ""
        with socket.create_connection((node.address, port), timeout=5) as plain:
            plain.sendall(b"AMQP\x00\x00\x09\x01\r\n\r\n")
            assert not plain.recv(100).startswith((b"\x01", b"AMQP", b"HTTP"))


def answer(
    cluster: RabbitCluster,
    address: str,
    port: int,
    certificate: tuple[Path, Path] | None,
    version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3,
) -> str:
    """Return which version of TLS a server speaks with a client once it has heard from it; '' where it hangs up."""
    context = ssl.create_default_context(cafile=str(cluster.authority))
    context.minimum_version = context.maximum_version = version
    if version < ssl.TLSVersion.TLSv1_2:
        context.set_ciphers("DEFAULT@SECLEVEL=0")
    if certificate:
        context.load_cert_chain(*certificate)
    try:
        with socket.create_connection((address, port), timeout=5) as plain, context.wrap_socket(plain, server_hostname=address) as session:
            # With TLS 1.3 a client learns only now that it is refused.
            session.settimeout(2)
            session.sendall({AMQPS: b"AMQP\x00\x00\x09\x01", METRICS: b"GET / HTTP/1.0\r\n\r\n"}.get(port, b""))
            try:
                return str(session.version()) if session.recv(1) or port == DISTRIBUTION else ""
            except TimeoutError:
                return str(session.version())
    except (ssl.SSLError, ConnectionError):
        return ""


@pytest.mark.parametrize("user", ["guest", "orders", "administrator", "nobody"])
def test_a_wrong_password_is_refused(cluster: RabbitCluster, user: str) -> None:
    for password in ("guest", ""):
        with pytest.raises((amqp.AccessRefused, amqp.NotAllowed)):
            cluster.connect("data1", user, password or user)


def test_metrics_are_given_to_a_host_with_a_certificate(cluster: RabbitCluster) -> None:
    context = ssl.create_default_context(cafile=str(cluster.authority))
    context.load_cert_chain(*cluster.certificate)
    for node in cluster.nodes.values():
        with urllib.request.urlopen(f"https://{node.address}:{METRICS}/metrics", context=context, timeout=10) as page:
            assert b"\nrabbitmq_build_info{" in page.read()


def test_urgent_messages_come_first_where_the_version_has_priorities(cluster: RabbitCluster) -> None:
    connection = cluster.connect("data1", "administrator", cluster.secrets["vault_rabbitmq_administrator_password"], confirm_publish=True)
    channel = connection.channel()
    channel.queue_declare("test", durable=True, auto_delete=False, arguments={"x-queue-type": "quorum"})
    try:
        for priority in [0] * 6 + [9] * 6:
            channel.basic_publish(amqp.Message("", delivery_mode=2, priority=priority), "", "test")
        first = [channel.basic_get("test", no_ack=True).properties["priority"] for _ in range(6)]
        assert first.count(9) == (0 if cluster.ctl("data1", "version").strip().startswith("3.") else 4)
    finally:
        channel.queue_delete("test")
        connection.close()


# --- What a run does to it ---


@only_in_test_all
def test_a_check_finds_nothing_to_do(cluster: RabbitCluster) -> None:
    before = pids(cluster)
    assert cluster.application.converge(ONLY, "--check", "--diff")["changed"] == []
    assert pids(cluster) == before


@only_in_test_all
def test_a_run_after_a_node_was_killed_changes_nothing(cluster: RabbitCluster) -> None:
    cluster.nodes["data2"].host.check_output(f"systemctl kill --signal=KILL {SERVICE}")
    cluster.whole()
    assert cluster.application.converge(ONLY)["changed"] == []


@only_in_test_all
def test_rebalance_tag_spreads_queue_leaders(cluster: RabbitCluster) -> None:
    cluster.nodes["data2"].host.check_output(f"systemctl restart {SERVICE}")
    cluster.whole()
    assert cluster.application.converge("--tags=rabbitmq_rebalance")["changed"] == [REBALANCED]
    assert_even(current_leaders(cluster))


@only_in_drills
def test_a_new_certificate_is_shown_without_a_restart(cluster: RabbitCluster) -> None:
    def serial(name: str) -> str:
        connection = cluster.connect(name)
        found = connection.transport.sock.getpeercert()["serialNumber"]
        connection.close()
        return str(found)

    before, processes = {name: serial(name) for name in cluster.nodes}, pids(cluster)
    cluster.renew_certificates("rabbitmq")
    for name in cluster.nodes:
        assert serial(name) != before[name]
    assert pids(cluster) == processes
    cluster.whole()


@only_in_drills
@pytest.mark.promise("A node is rebuilt or added")
def test_a_node_whose_disk_was_replaced_joins_again(cluster: RabbitCluster, kept: Callable[[], int]) -> None:
    processes = pids(cluster)
    # The first one, which the others once joined.
    cluster.nodes["data1"].host.check_output(f"systemctl stop {SERVICE} && find /var/lib/rabbitmq -mindepth 1 -delete")
    changed = cluster.application.converge(ONLY)["changed"]
    assert "rabbitmq : Configure cluster membership" in changed
    cluster.whole()
    assert {name: pid for name, pid in pids(cluster).items() if name != "data1"} == {n: p for n, p in processes.items() if n != "data1"}
    assert cluster.application.converge(ONLY)["changed"] == []
    assert kept() == 0


@only_in_drills
@pytest.mark.promise("A node is rebuilt or added")
def test_a_node_leaves_and_comes_with_the_inventory(
    cluster: RabbitCluster, kept: Callable[[], int], other_inventory: Callable[[list[str]], Node]
) -> None:
    fewer = other_inventory(["data1", "data2"])
    refused = fewer.run_playbook(ONLY)
    assert refused.returncode == 2
    assert "group rabbitmq has" in refused.stdout
    assert "at least three hosts" in refused.stdout

    left = cluster.nodes["data3"].host
    # As long as the others count it as theirs, it may have a queue's last copy.
    fewer.converge("--skip-tags=rabbitmq", "-e", "rabbitmq_minimum_nodes=2")
    assert left.service(SERVICE).is_enabled
    assert left.check_output("find /var/lib/rabbitmq/mnesia -name cluster_nodes.config")
    changed = fewer.converge("-e", "rabbitmq_minimum_nodes=2")["changed"]
    assert {"rabbitmq : Remove nodes that left the inventory", "rabbitmq : Remove a node that is no longer a cluster member"} <= {*changed}
    assert (left.service(SERVICE).is_running, left.service(SERVICE).is_enabled) == (False, False)
    assert cluster.running("data1") == {"data1", "data2"}
    assert all(set(queue["members"]) == set(NODES[:2]) for queue in cluster.queues("data1"))

    changed = cluster.application.converge()["changed"]
    assert "rabbitmq : Configure cluster membership" in changed
    cluster.whole()
    assert cluster.application.converge()["changed"] == []
    assert kept() == 0


@only_in_drills
def test_a_rolling_restart_waits_for_a_majority_and_goes_on_where_it_stopped(cluster: RabbitCluster) -> None:
    settings = json.dumps({"rabbitmq_settings": {"channel_max": 2046}, "__rabbitmq_patience": 5})
    before = pids(cluster)
    cluster.nodes["data3"].host.check_output(f"systemctl stop {SERVICE}")
    try:
        output = cluster.application.run_playbook(ONLY, "--limit=data1,data2", "-e", settings)
        assert output.returncode == 2
        assert "rabbit@data1 was not restarted, because quorum queues would lose their majority" in output.stdout
    finally:
        cluster.nodes["data3"].host.check_output(f"systemctl start {SERVICE}")
    cluster.whole()
    assert [pids(cluster)[name] for name in ("data1", "data2")] == [before[name] for name in ("data1", "data2")]
    changed = cluster.application.converge(ONLY, "-e", settings)["changed"]
    assert changed.count(RESTARTED) == 3
    assert_even(current_leaders(cluster))
    assert set(pids(cluster).values()) & set(before.values()) == set()
    cluster.whole()
    assert cluster.ask("data2", "environment")["rabbit"]["channel_max"] == 2046
    cluster.application.converge(ONLY)
    cluster.whole()


@only_in_drills
def test_failed_restart_is_rolled_back_and_leaves_other_nodes_untouched(cluster: RabbitCluster) -> None:
    before = pids(cluster)
    # RabbitMQ's parser accepts this port, but the port mapper has it.
    settings = {"rabbitmq_plugins": ["rabbitmq_stomp"], "rabbitmq_settings": {"stomp.listeners.tcp.1": 4369}}
    output = cluster.application.run_playbook(ONLY, "-e", json.dumps(settings))
    assert output.returncode == 2
    assert "The node is running again" in output.stdout
    cluster.whole()
    assert [name for name, pid in pids(cluster).items() if pid != before[name]] == ["data1"]
    assert not any(node.host.file("/etc/rabbitmq/rabbitmq.conf").contains("stomp") for node in cluster.nodes.values())


@only_in_drills
def test_an_upgrade_takes_one_node_after_the_other(cluster: RabbitCluster) -> None:
    before = pids(cluster)
    erlang = cluster.nodes["data1"].host.check_output("dpkg-query --show --showformat '${Package} ' 'erlang-*'").split()
    with newer_packages([*cluster.nodes.values()], "rabbitmq-server", *erlang):
        changed = cluster.application.converge(ONLY, "-e", "rabbitmq_upgrade=true")["changed"]
        assert changed == [RESTARTED] * 3 + [REBALANCED]
        assert set(pids(cluster).values()) & set(before.values()) == set()
        for node in cluster.nodes.values():
            assert all(node.host.package(name).version.endswith("+newer") for name in ("rabbitmq-server", "erlang-base"))
        cluster.whole()
        assert cluster.application.converge(ONLY, "-e", "rabbitmq_upgrade=true")["changed"] == []


# --- Bad input ---


@only_in_test_all
@pytest.mark.parametrize(
    ("settings", "messages"),
    [
        pytest.param(
            {
                "rabbitmq_cookie": "nX7cY2pK9mQ4wL8vD3fG6hJ1",
                "rabbitmq_address": "{{ inventory_hostname }}",
                "rabbitmq_settings": {"listeners.tcp.1": 5672},
                "rabbitmq_administrator_password": "",
                "rabbitmq_users": [
                    {"name": "guest", "password": "nX7cY2pK9mQ4wL8vD3fG6hJ1"},
                    {"name": "guest", "password": "nX7cY2pK9mQ4wL8vD3fG6hJ1", "application": "elsewhere"},
                ],
                "__model_overrides": {"rabbitmq.own_series": "9.9"},
            },
            [
                "rabbitmq_cookie .*differs from the cookie .* running on data1",
                "rabbitmq_host .*on data1: data2 cannot be resolved",
                "rabbitmq_settings .*listeners.tcp.1",
                "rabbitmq_users .*guest.*a unique name for each user",
                "rabbitmq_users .*guest.*any name except guest",
                "rabbitmq_administrator_password .*for the RabbitMQ administrator",
                "rabbitmq_users .*elsewhere.*applications that are listed in",
                "rabbitmq_upgrade .*9.9 on data1 with .* in the cluster",
            ],
            id="much",
        ),
        pytest.param({"rabbitmq_host": "Data"}, ["rabbitmq_host .*Data.*a unique short name for each host"], id="name"),
    ],
)
def test_bad_input_stops_the_run(cluster: RabbitCluster, settings: dict[str, Any], messages: list[str]) -> None:
    output = cluster.application.run_playbook(ONLY, "-e", json.dumps(settings))
    assert output.returncode == 2, output.stdout
    for message in messages:
        assert re.search(f"(?s)nothing was changed on any host.*{message}.*File: .*Allowed: ", output.stdout), message


@only_in_drills
def test_a_queue_that_would_have_to_change_stops_the_run(cluster: RabbitCluster) -> None:
    connection = cluster.connect("data1", "administrator", cluster.secrets["vault_rabbitmq_administrator_password"])
    connection.channel().queue_declare("reports", durable=True, auto_delete=False, arguments={"x-queue-type": "classic"})
    try:
        with pytest.raises(AssertionError, match=r"(?s)nothing was changed on any host.*rabbitmq_applications .*queue orders/reports"):
            cluster.application.converge(ONLY, "-e", json.dumps({"celery_app_queues": ["critical", "default", "batch", "reports"]}))
    finally:
        connection.channel().queue_delete("reports")
        connection.close()


@only_in_test_all
def test_an_even_number_of_nodes_is_warned_of(cluster: RabbitCluster, other_inventory: Callable[[list[str]], Node]) -> None:
    output = other_inventory(["data1", "data2", "data3", "app1"]).run_playbook("--tags=none", "--check")
    assert "cluster of 4 nodes tolerates no more failures than a cluster of 3" in output.stdout + output.stderr
