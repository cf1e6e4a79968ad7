"""The check that precedes the removal of nodes from a cluster, which deletes the queues that only they hold."""

from __future__ import annotations

import json
from collections.abc import Sequence

from ..host.text import escaped_list
from . import programs
from .cli import Rabbit, RabbitError
from .erlang import script

#: How many queues one message lists.
LISTED = 20


def require_no_messages(rabbit: Rabbit, leaving: Sequence[str], staying: Sequence[str]) -> list[str]:
    """Return the empty queues that only the leaving nodes hold. Raises RabbitError if such a queue has messages, or may have."""
    refusal = f"{', '.join(leaving)} was not removed from the cluster, because"
    try:
        found = json.loads(rabbit("eval", script(programs.UNREPLICATED_QUEUES, Staying=staying)))
    except (RabbitError, ValueError) as error:
        raise RabbitError(f"{refusal} its queues cannot be listed. Deploy again when the cluster responds. {error}") from error
    counts = {"{1} in the vhost {0}".format(*(bytes(name[1:]).decode(errors="replace") for name in names)): n for *names, n in found}
    if unknown := [queue for queue, count in counts.items() if count is None]:
        commands = " and ".join(f"rabbitmqctl forget_cluster_node {node}" for node in leaving)
        raise RabbitError(
            f"{refusal} these queues exist only there and do not respond, so they may hold messages: {escaped_list(unknown, LISTED)}. "
            "Put its host back into the group rabbitmq, deploy, and let the queues empty. If the host is permanently lost, delete these "
            f"queues on a remaining node: {commands}"
        )
    if waiting := [f"{queue} ({count})" for queue, count in counts.items() if count]:
        raise RabbitError(
            f"{refusal} these queues have messages that exist only there: {escaped_list(waiting, LISTED)}. Stop their producers, let their "
            "consumers empty them, and deploy again. To discard the messages, run: rabbitmqctl delete_queue --vhost <vhost> <queue>"
        )
    return list(counts)
