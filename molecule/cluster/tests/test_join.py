"""A deploy completes a RabbitMQ join, wherever it was interrupted."""

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.joining import MARKER

from support.rabbit import RabbitCluster

testinfra_hosts = ["ansible://data1"]

SHRINK = "rabbitmq-queues shrink rabbit@data2"
LEAVE = f"{SHRINK} && rabbitmqctl stop_app && rabbitmqctl reset && touch {MARKER}"
GROW_ONE = "rabbitmq-queues add_member --vhost=orders critical rabbit@data2"


@pytest.mark.parametrize(
    "commands",
    [
        pytest.param(SHRINK, id="before the first replica, by version 0.4.0"),
        pytest.param(f"{SHRINK} && touch {MARKER} && {GROW_ONE}", id="after the first replica", marks=pytest.mark.slow),
        pytest.param(LEAVE, id="before join_cluster", marks=pytest.mark.slow),
        pytest.param(f"{LEAVE} && rabbitmqctl join_cluster rabbit@data1", id="before start_app", marks=pytest.mark.slow),
    ],
)
def test_interrupted_join_is_completed(node, tmp_path, commands):
    cluster = RabbitCluster(node.inventory, tmp_path, data=node.variables["groups"]["rabbitmq"], workers=("data1",))
    host = cluster.nodes["data2"].host
    host.check_output(commands)
    assert any("rabbit@data2" not in queue["members"] for queue in cluster.queues("data1"))

    node.converge(playbook="playbooks/rabbitmq.yml")

    assert {len(queue["members"]) for queue in cluster.queues("data1")} == {3}
    assert not host.file(MARKER).exists
