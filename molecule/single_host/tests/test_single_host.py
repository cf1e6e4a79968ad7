"""One host with RabbitMQ, Redis, TLS, the firewall, Flower and monitoring."""

import re
import socket

import pytest

from support.drills import drill
from support.nodes import wait_for
from support.rabbit import AMQPS, SERVICE

testinfra_hosts = ["ansible://ops1"]


def test_status_reports_no_problem(node):
    shown, code = node.type_make("status ARGS=--extra-vars=status_all=true")

    assert code == 0, shown
    assert re.search(rf"^\S+ +{SERVICE} +running", shown, re.MULTILINE), shown


def test_only_ssh_and_the_proxy_are_reachable_from_outside(node):
    listening = {int(line.split()[3].rpartition(":")[2]) for line in node.host.check_output("ss -Hltn").splitlines()}

    def is_open(port):
        with socket.socket() as client:
            client.settimeout(1)
            return client.connect_ex((node.address, port)) == 0

    assert AMQPS in listening
    assert set(filter(is_open, listening)) == {22, 443}


@pytest.mark.promise("The node of a single-host deployment is killed")
def test_no_accepted_task_is_lost_when_rabbitmq_is_killed(node):
    def kill():
        before = node.show(SERVICE, "InvocationID")
        node.host.check_output(f"systemctl kill --signal=KILL {SERVICE}")
        wait_for("a restart", lambda: node.show(SERVICE, "InvocationID") != before, seconds=60, every=1)

    def running():
        wait_for("RabbitMQ", lambda: node.show(SERVICE, "ActiveState")["ActiveState"] == "active", seconds=180, every=1)

    assert drill("RabbitMQ, only node killed", [node], kill, running).lost == []
