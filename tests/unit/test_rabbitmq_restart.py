"""A command that fails once does not make a RabbitMQ node restart without its quorum check or its drain."""

import json
from unittest.mock import Mock

import pytest

from modules import rabbitmq_restart

NODES = ["rabbit@a", "rabbit@b", "rabbit@c"]
STATUS = json.dumps({"disk_nodes": NODES, "ram_nodes": [], "running_nodes": NODES, "versions": {}})
STEPS = ("await_online_quorum_plus_one", "drain", "restart")


def restart(monkeypatch, failing, done):
    """Restart a node whose commands in `failing` each fail once, and record the steps that succeed."""

    def run_command(command, **_):
        if failed := next((word for word in command if word in failing), None):
            failing.remove(failed)
            return 69, "", "Error: unable to perform an operation on node\n  * node rabbit@a up, 'rabbit' application running"
        done.extend(word for word in command if word in STEPS)
        return 0, STATUS, ""

    monkeypatch.setattr(rabbitmq_restart, "registered_names", lambda: ["rabbit"])
    module = Mock(params={"service": "rabbitmq-server", "node": NODES[0], "patience": 1}, run_command=run_command)
    rabbitmq_restart.restart(module, Mock(), upgrade=False)


@pytest.mark.parametrize("command", ["cluster_status", "await_online_quorum_plus_one", "drain"])
def test_transient_failure_skips_no_step(monkeypatch, command):
    done = []
    restart(monkeypatch, [command], done)

    assert tuple(done[:3]) == STEPS


def test_node_that_cannot_be_drained_is_not_restarted(monkeypatch):
    done = []
    with pytest.raises(rabbitmq_restart.RabbitError, match="drain"):
        restart(monkeypatch, ["drain"] * 10, done)

    assert "restart" not in done
