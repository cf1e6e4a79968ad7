"""Chooses the task for a free process, by the rules in docs/how-to/limits.md. It uses no broker and no clock."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

from celery_platform._brokers.lanes import DUE, Position

#: The most seconds until a token for which a process is kept free.
HORIZON = 1
#: Seconds for which a task may borrow that process, however soon the token is due.
BRIEF = 0.1


class Candidate(NamedTuple):
    """A task that a worker has received, or the first task of a lane or of a queue. `source` is not interpreted."""

    source: object
    queue: str
    position: Position
    #: Seconds until its token is due: 0 if it may start, and infinity if it waits for a slot or a circuit.
    wait: float = 0
    #: Its rate and concurrency limits, and the time at which its queue last used one of them.
    limits: frozenset[str] = frozenset()
    served: float = -math.inf
    #: Its expected seconds, if they are known.
    duration: float = math.inf


def _heads(tasks: Sequence[Candidate]) -> list[Candidate]:
    return list({task.queue: task for task in sorted(tasks, key=lambda task: task.position, reverse=True)}.values())


class Order(NamedTuple):
    """The order of a worker's tasks without limits. With `rotates`, the queues take turns, and are listed by their next turns."""

    queues: Sequence[str]
    rotates: bool = True

    def first(self, tasks: Sequence[Candidate]) -> Candidate:
        """Return the task that lua/claim.lua would take. A due task precedes the rest of its queue, but no other queue."""
        ranks = {queue: rank for rank, queue in enumerate(self.queues)}
        by_turn = sorted(_heads(tasks), key=lambda task: ranks.get(task.queue, -1))
        urgent = min((task.position.priority for task in by_turn if task.position.priority != DUE), default=DUE)
        return next(task for task in by_turn if task.position.priority in (DUE, urgent))

    def precedes(self, task: Candidate, other: Candidate) -> bool:
        """Return whether a task is ahead of another, whichever queue has the next turn."""
        orders = (self, Order(self.queues[::-1])) if self.rotates else (self,)
        return all(order.first([task, other]) is task for order in orders)


def may_keep(free: int, size: int) -> bool:
    """Return whether a pool may keep its next process free."""
    return free == 1 < size


def choose(tasks: Sequence[Candidate], order: Order, free: int, size: int) -> Candidate | None:
    """Return the task to start in a pool that has `free` of `size` processes free, or None to start none."""
    awaited = [task for task in tasks if 0 < task.wait <= HORIZON and may_keep(free, size)]

    def delays_earlier_task(task: Candidate) -> bool:
        return any(task.duration > max(earlier.wait, BRIEF) and order.precedes(earlier, task) for earlier in awaited)

    ready = [task for task in tasks if not task.wait and not delays_earlier_task(task)]
    if not (ready and free):
        return None
    first = order.first(ready)
    # Other tasks use up a queue's turns at the pool, so turns at a limit are counted separately.
    rivals = [task for task in _heads(ready) if order.rotates and task.limits & first.limits and not order.precedes(first, task)]
    return min([first, *rivals], key=lambda task: task.served)
