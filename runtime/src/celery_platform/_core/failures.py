"""Tells the failures that an application expects from those that need an operator."""

from __future__ import annotations

from celery import Task
from celery.exceptions import Reject, TimeLimitExceeded, WorkerLostError


def is_expected(task: Task, exception: BaseException) -> bool:
    """Return whether a task lists an exception in `throws`. Such a failure needs no operator, so it raises no alert."""
    is_interrupted = isinstance(exception, Reject | TimeLimitExceeded | WorkerLostError)
    throws = tuple(task.throws) if isinstance(task.throws, list | set) else task.throws
    return not is_interrupted and isinstance(exception, throws or ())
