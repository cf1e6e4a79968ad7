"""Lanes, in which the broker holds the tasks that a limit has not admitted.

A lane belongs to a queue and a task name, and not to a limit. It therefore stays valid when a deploy changes or removes the limit.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol


class Lane(NamedTuple):
    """The held tasks of one name and priority from one queue. `key` stands for the name (`Lanes.key`)."""

    queue: str
    key: str
    priority: int = 0


class Lanes(Protocol):
    """A worker's access to the lanes. Methods raise the errors of kombu and its drivers."""

    #: The lanes that had tasks when they were last seen, each with a Unix time. The lane with the earliest time is served first.
    occupied: dict[Lane, float]

    def key(self, task: str) -> str:
        """Return the key of a task name's lanes."""

    def refresh(self, queues: Sequence[str]) -> None:
        """Update `occupied` with the changes of other clients."""

    def hold(self, message: Any, queue: str, task: str, since: float) -> None:
        """Put a delivered message into its lane, and acknowledge it. It has waited since the Unix time `since`."""

    def take(self, lane: Lane) -> Any:
        """Return a lane's first message as an unacknowledged delivery from its queue, or None if the lane is empty."""

    def close(self) -> None:
        """Close any connection of this object."""


class NoLanes(Lanes):
    """The lanes of a broker without storage (memory://), which stay empty because tasks wait in the worker."""

    def __init__(self) -> None:
        self.occupied = {}

    def key(self, task: str) -> str:
        """See Lanes."""
        return task

    def take(self, lane: Lane) -> None:
        """See Lanes."""
