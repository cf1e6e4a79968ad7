"""The base class of this package's own tasks."""

from __future__ import annotations

from celery import Task


class InternalTask(Task):
    """A task that has neither the application's base class, nor its annotations, nor its default rate limit."""

    from_config = tuple((option, setting) for option, setting in Task.from_config if option != "rate_limit")

    @classmethod
    def annotate(cls) -> None:
        """Apply none of `task_annotations`."""
