"""A deploy completes a RabbitMQ join, wherever it was interrupted."""

import json

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.joining import MARKER

from support.cluster import Cluster

testinfra_hosts = ["ansible://data1"]

SHRINK = "rabbitmq-queues shrink rabbit@data2"
LEAVE = f"{SHRINK} && rabbitmqctl stop_app && rabbitmqctl reset && touch {MARKER}"
GROW_ONE = "rabbitmq-queues add_member --vhost=orders critical rabbit@data2"


@pytest.mark.parametrize(
    "commands",
    [
        pytest.param(SHRINK, id="before the first replica, by version 0.4.0", marks=pytest.mark.slow),
        pytest.param(f"{SHRINK} && touch {MARKER} && {GROW_ONE}", id="after the first replica", marks=pytest.mark.nightly),
        pytest.param(LEAVE, id="before join_cluster", marks=pytest.mark.nightly),
        pytest.param(f"{LEAVE} && rabbitmqctl join_cluster rabbit@data1", id="before start_app", marks=pytest.mark.nightly),
    ],
)
def test_interrupted_join_is_completed(node, commands):
    def replica_counts():
        queues = json.loads(node.host.check_output("rabbitmqctl --silent list_queues --vhost=orders type members --formatter=json"))
        return {len(queue["members"]) for queue in queues if queue["type"] == "quorum"}

    host = Cluster.host(node.inventory, "data2").host
    host.check_output(commands)
    assert 2 in replica_counts()

    node.converge(playbook="playbooks/rabbitmq.yml")

    assert replica_counts() == {3}
    assert not host.file(MARKER).exists
