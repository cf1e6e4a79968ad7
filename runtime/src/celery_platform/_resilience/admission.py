"""Decides which limited tasks start, which are held in the broker, and which held task is next. It knows nothing of the pool."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from celery.worker import state

from celery_platform._brokers.lanes import Lane, Lanes, Lifetime
from celery_platform._resilience.capacity import Capacity, Permit, Refusal
from celery_platform._resilience.gates import Gate
from celery_platform._resilience.slot_store import Holder

#: Seconds of refusals after which a queue claims a limit's next token or slot. Handing a slot to another worker leaves it idle briefly.
PATIENCE = 0.25
BEHIND_OTHERS = Refusal("earlier tasks are held")


def is_obsolete(task: Lifetime) -> bool:
    """Return whether Celery will discard a task, which therefore need not wait."""
    return task.expires < time.time() or bool(task.id and task.id in state.revoked)


class Released(NamedTuple):
    """A message from a lane. It has no permit if its task is obsolete or no longer limited."""

    message: Any
    permit: Permit | None


class _Blocked(NamedTuple):
    """A gate's latest refusal, and the times (time.monotonic) of the first in a row and of the next attempt."""

    refusal: Refusal
    since: float
    until: float


class Admission:
    """One worker's decisions while it has one broker connection. `gates` has the gate of each limited task name."""

    def __init__(self, gates: Mapping[str, Gate], capacity: Capacity, lanes: Lanes, worker: str) -> None:
        self.lanes, self._gates, self._capacity, self._worker = lanes, gates, capacity, worker
        self._names = {lanes.key(name): name for name in gates}
        self._blocked: dict[Gate, _Blocked] = {}
        #: When a task of each queue was last released (time.monotonic).
        self._served: dict[str, float] = {}
        #: The lanes whose first task has expired or is revoked.
        self._obsolete: set[Lane] = set()

    def refresh(self, queues: Sequence[str]) -> None:
        """Read the lanes of the worker's queues. Raises the errors of `Lanes`."""
        self.lanes.refresh(queues)
        self._obsolete = {lane for lane in self.lanes.occupied if is_obsolete(self.lanes.peek(lane))}

    def task_of(self, lane: Lane) -> str:
        """Return the name of a lane's tasks, or '' if this worker does not limit them."""
        return self._names.get(lane.key, "")

    def _gate_of(self, lane: Lane) -> Gate:
        return self._gates.get(self.task_of(lane)) or Gate()

    def _behind_others(self, task: str, queue: str) -> Refusal | None:
        gate = self._gates[task]
        if any(lane.queue == queue and gate.competes_with(self._gate_of(lane)) for lane in self.lanes.occupied):
            return self._blocked[gate].refusal if gate in self._blocked else BEHIND_OTHERS
        return None

    def check(self, task: str, queue: str) -> Refusal | None:
        """Return the reason to hold a task that has just arrived, if any. Nothing is taken."""
        return self._behind_others(task, queue) or self._capacity.check(self._gates[task])

    def admit(self, task: str, queue: str, id: str, *, is_first: bool = False) -> Permit | Refusal:
        """Take the capacity for a task that can start now. With `is_first`, it precedes the held tasks of its queue."""
        gate, holder = self._gates[task], Holder.new(id, task, self._worker)
        if is_first:
            return self._capacity.take(gate, holder, [queue], queue)
        return self._behind_others(task, queue) or self._capacity.take(gate, holder)

    def due_at(self, lane: Lane) -> float:
        """Return the time (time.monotonic) of the next attempt to release a task of a lane."""
        blocked = self._blocked.get(self._gate_of(lane))
        return blocked.until if blocked and lane not in self._obsolete else -math.inf

    def slots_filled(self, gate: Gate) -> None:
        """Skip the next attempt, which would fail because this worker's tasks occupy all slots."""
        refusal, now = self._capacity.no_slot(gate), time.monotonic()
        self._blocked[gate] = _Blocked(refusal, now, now + refusal.wait)

    def task_ended(self) -> None:
        """Try again at once, because a limited task may have freed a slot or closed a circuit."""
        for gate, blocked in self._blocked.items():
            if not blocked.refusal.is_timed:
                self._blocked[gate] = blocked._replace(until=-math.inf)

    def release(self, lanes: Sequence[Lane]) -> Released | None:
        """Return the next task of these lanes that may start now. Queues take turns. Raises the errors of `Lanes.take`."""
        queues = list({lane.queue for lane in lanes})
        for lane in sorted(lanes, key=lambda lane: (self._served.get(lane.queue, 0), lane.priority, self.lanes.occupied[lane])):
            if lane in self._obsolete and not is_obsolete(self.lanes.peek(lane)):
                self._obsolete.remove(lane)
            if self.due_at(lane) > time.monotonic():
                continue
            permit = self._take(lane, queues) if self.task_of(lane) and lane not in self._obsolete else None
            if isinstance(permit, Refusal):
                continue
            message = None
            try:
                message = self.lanes.take(lane)
            finally:
                if permit and message is None:
                    self._capacity.refund(permit)
            if message is not None:
                self._served[lane.queue] = time.monotonic()
                return Released(message, permit)
        return None

    def _take(self, lane: Lane, queues: Sequence[str]) -> Permit | Refusal:
        gate, now = self._gate_of(lane), time.monotonic()
        since = self._blocked.pop(gate).since if gate in self._blocked else now
        # The ID is unknown until the message is fetched. The keeper adds it when the task runs.
        holder = Holder.new("", self.task_of(lane), self._worker)
        outcome = self._capacity.take(gate, holder, queues, lane.queue if now - since >= PATIENCE else None)
        if isinstance(outcome, Refusal):
            self._blocked[gate] = _Blocked(outcome, since, time.monotonic() + outcome.wait)
        return outcome
