"""The role spreads queue leaders over a real cluster of three nodes."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from uuid import uuid4

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import Rabbit
from ansible_collections.celery_platform.stack.plugins.modules.rabbitmq_rebalance import Queue, transfer

from support import REPOSITORY
from support.brokers import running_rabbitmq
from support.targets import only_in_test_all
from support.waiting import wait_for

Control = Callable[..., str]

TASK_QUEUES = ["critical", "default", "batch"]
OTHER_QUEUES = [*(f"celery_delayed_{level}" for level in range(5)), 'a "name" with é']
PLAY = """
- hosts: one
  gather_facts: false
  tasks:
    - import_role: {name: rabbitmq, tasks_from: rebalance.yml}
"""
#: Makes the leader `Server` send no more entries to `Replica`, which then falls behind but still responds.
SUSPEND_REPLICATION = """Suspend = fun
    (#{cluster := #{Replica := Peer} = Cluster} = Raft) -> Raft#{cluster := Cluster#{Replica := Peer#{status => suspended}}};
    (Other) -> Other end,
    sys:replace_state(Server, fun({leader, Data}) -> {leader, list_to_tuple(lists:map(Suspend, tuple_to_list(Data)))} end)"""

pytestmark = [only_in_test_all, pytest.mark.needs("root")]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Control]]:
    """Start a cluster, and return rabbitmqctl for each node by its name."""
    cookie, started = uuid4().hex, {}
    with ExitStack() as stack:
        for _ in range(3):
            folder = tmp_path_factory.mktemp("rabbitmq")
            (folder / ".erlang.cookie").touch(0o600)
            (folder / ".erlang.cookie").write_text(cookie)
            seeds = "".join(f"cluster_formation.classic_config.nodes.{number} = {name}\n" for number, name in enumerate(started))
            control = stack.enter_context(running_rabbitmq(folder, f"listeners.tcp = none\n{seeds}"))
            started[control("eval", "atom_to_list(node()).").strip('"')] = control
        yield started


def first(nodes: dict[str, Control]) -> Control:
    return next(iter(nodes.values()))


def create_vhost(nodes: dict[str, Control], folder: Path) -> str:
    """Import a vhost with quorum queues on the first node, as the role does, and return its name."""
    vhost, names = uuid4().hex, TASK_QUEUES + OTHER_QUEUES
    queue = {"vhost": vhost, "durable": True, "auto_delete": False, "arguments": {"x-queue-type": "quorum"}}
    file = folder / "definitions.json"
    file.write_text(json.dumps({"vhosts": [{"name": vhost}], "queues": [queue | {"name": name} for name in names]}))
    first(nodes)("import_definitions", str(file))
    wait_for("the queues", lambda: list(leaders(nodes, vhost).values()) == [next(iter(nodes))] * len(names), seconds=60)
    return vhost


def leaders(nodes: dict[str, Control], vhost: str) -> dict[str, str]:
    queues = json.loads(first(nodes)("list_queues", f"--vhost={vhost}", "name", "leader", "--formatter=json"))
    return {queue["name"]: queue["leader"] for queue in queues}


def rebalance(nodes: dict[str, Control], vhost: str, folder: Path, *options: str) -> bool:
    """Run the role's task, and return whether it reports a change."""
    variables = {
        "rabbitmq_applications": [{"name": vhost, "queues": TASK_QUEUES}],
        "__model_overrides": {"rabbitmq.node": next(iter(nodes))},
        "ansible_python_interpreter": sys.executable,
    }
    (folder / "play.yml").write_text(PLAY)
    (folder / "hosts").write_text("[rabbitmq]\none\ntwo\nthree\n")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")} | {
        "ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"),
        "HOME": first(nodes)("eval", 'os:getenv("HOME").').strip('"'),
        # Debian's wrapper would switch to the user rabbitmq.
        "PATH": f"/usr/lib/rabbitmq/bin:{os.environ['PATH']}",
    }
    command = [str(Path(sys.executable).with_name("ansible-playbook")), "-i", "hosts", "-c", "local", "-e", json.dumps(variables)]
    done = subprocess.run([*command, *options, "play.yml"], env=environment, cwd=folder, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "uneven" not in done.stdout + done.stderr
    return "changed=1" in done.stdout


def test_leaders_are_spread_only_in_managed_vhosts(nodes: dict[str, Control], tmp_path: Path) -> None:
    managed, unmanaged = create_vhost(nodes, tmp_path), create_vhost(nodes, tmp_path)
    before = leaders(nodes, managed)
    assert rebalance(nodes, managed, tmp_path, "--check")
    assert leaders(nodes, managed) == before

    assert rebalance(nodes, managed, tmp_path)
    after = leaders(nodes, managed)
    assert Counter(after.values()) == dict.fromkeys(nodes, 3)
    assert {after[name] for name in TASK_QUEUES} == set(nodes)
    assert leaders(nodes, unmanaged) == before

    assert not rebalance(nodes, managed, tmp_path)
    assert leaders(nodes, managed) == after


def test_drained_node_gets_no_leader(nodes: dict[str, Control], tmp_path: Path) -> None:
    vhost = create_vhost(nodes, tmp_path)
    *serving, drained = nodes
    nodes[drained]("eval", "rabbit_maintenance:drain().")
    try:
        assert rebalance(nodes, vhost, tmp_path)
        assert Counter(leaders(nodes, vhost).values()) == {serving[0]: 5, serving[1]: 4}
    finally:
        nodes[drained]("eval", "rabbit_maintenance:revive().")


def test_lagging_replica_does_not_block_the_queue(nodes: dict[str, Control], tmp_path: Path) -> None:
    vhost = create_vhost(nodes, tmp_path)
    leader, _, lagging = nodes
    server = f"'{vhost}_critical'"

    def run_command(command: list[str], **_: Any) -> tuple[int, str, str]:
        return 0, nodes[leader](*command[-2:]), ""

    nodes[leader]("eval", f"Server = {server}, Replica = {{Server, '{lagging}'}}, {SUSPEND_REPLICATION}, ok.")
    # A purge adds an entry to the queue's log.
    nodes[leader]("purge_queue", f"--vhost={vhost}", "critical")
    transfer(Rabbit(Mock(run_command=run_command), leader), [Queue(vhost, "critical", lagging, list(nodes))])

    query = f"ra:consistent_query({{{server}, node()}}, fun erlang:is_map/1, 5000)"
    assert nodes[leader]("eval", f"element(1, {query}).") == "ok"
