#!/usr/bin/python
"""Ansible module `rabbitmq_rebalance`: spread the leaders of the applications' quorum queues over a cluster's nodes."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_rebalance
short_description: Spread the leaders of quorum queues over the nodes of a RabbitMQ cluster (internal)
description:
  - Spreads the task queues first, because they carry most of the load. It then moves other queues until the totals are even.
  - Leadership moves only to a replica that is online and has caught up. C(rabbitmq-queues rebalance) does not check this, and a transfer to
    any other replica blocks the queue for 30 seconds.
  - Uneven leaders lose no messages, so the module warns instead of failing if it cannot finish.
  - Logs the resulting number of leaders per node in the host's journal.
options:
  node: {description: The name of a node of the cluster on this host., type: str, required: true}
  task_queues:
    description: A mapping of vhosts to the names of their task queues. Queues in other vhosts are neither moved nor counted.
    type: dict
    required: true
author: Celery Platform
"""

RETURN = r"""
leaders:
  description: The number of queues that each node leads.
  returned: when the node responds
  type: dict
"""

import json
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rabbitmq import programs
from ..module_utils.rabbitmq.cli import Rabbit, RabbitError
from ..module_utils.rabbitmq.erlang import script

#: Transfers per command, so that the command ends within its timeout even if every target lags.
BATCH = 50
#: Seconds to wait for elections and for replicas that are catching up.
PATIENCE = 60


class Queue(NamedTuple):
    """A quorum queue. `leader` is None during an election, and if the queue has no majority."""

    vhost: str
    name: str
    leader: str | None
    online: Sequence[str]


def survey(rabbit: Rabbit, vhosts: Iterable[str]) -> list[Queue]:
    """Return the quorum queues of the vhosts.

    Raises:
        RabbitError: if the node does not respond.
    """
    printed = rabbit("eval", script(programs.APPLIED_INDEX, programs.QUEUE_LEADERS, VHosts=list(vhosts)))
    return [
        Queue(bytes(vhost[1:]).decode(), bytes(name[1:]).decode(errors="surrogateescape"), leader, online)
        for vhost, name, leader, online in json.loads(printed)
    ]


def plan(queues: Sequence[Queue], task_queues: Mapping[str, Sequence[str]]) -> list[Queue]:
    """Return the queues to move, each with its new leader."""
    planned: list[Queue] = []
    load: Counter[str] = Counter()
    for is_task_queue in (True, False):
        group = [queue for queue in queues if (queue.name in task_queues[queue.vhost]) == is_task_queue]
        leaders = {index: queue.leader for index, queue in enumerate(group) if queue.leader}
        load.update(leaders.values())
        moved = True
        while moved:
            moved = False
            for index, leader in leaders.items():
                target = min(group[index].online, key=load.__getitem__)
                if load[leader] - load[target] > 1:
                    load.update({leader: -1, target: 1})
                    leaders[index], moved = target, True
        planned += [group[index]._replace(leader=leader) for index, leader in leaders.items() if leader != group[index].leader]
    return planned


def transfer(rabbit: Rabbit, moves: Sequence[Queue]) -> None:
    """Start the elections that move these queues to their new leaders. Skip a queue if its new leader is offline or lags.

    Raises:
        RabbitError: if the node does not respond.
    """
    targets = [(queue.vhost, queue.name, str(queue.leader)) for queue in moves]
    rabbit("eval", script(programs.APPLIED_INDEX, programs.TRANSFER_LEADERS, Moves=targets))


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "node": {"type": "str", "required": True},
            "task_queues": {"type": "dict", "required": True},
        },
        supports_check_mode=True,
    )
    rabbit, task_queues = Rabbit(module, module.params["node"]), module.params["task_queues"]
    deadline = time.monotonic() + PATIENCE
    changed = False
    try:
        while True:
            queues = survey(rabbit, task_queues)
            moves = plan(queues, task_queues)
            changed = changed or bool(moves)
            if module.check_mode or (not moves and all(queue.leader for queue in queues)):
                break
            if time.monotonic() > deadline:
                module.warn("RabbitMQ's queue leaders may be uneven, because some queues have no leader or their replicas are lagging.")
                break
            if moves:
                transfer(rabbit, moves[:BATCH])
            time.sleep(1)
    except RabbitError as error:
        if not module.check_mode:
            module.warn(f"RabbitMQ's queue leaders may be uneven, because a command failed: {error}")
        module.exit_json(changed=changed)
    leaders = dict(Counter(queue.leader for queue in queues if queue.leader))
    if not module.check_mode:
        module.log(f"Queue leaders per node: {json.dumps(leaders, sort_keys=True)}")
    module.exit_json(changed=changed, leaders=leaders)


if __name__ == "__main__":
    main()
