"""Lets a prefork worker discard any number of prefetched tasks in a row, because they are expired, revoked or skipped."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from celery import Celery, bootsteps

from celery_platform._core import patches

if TYPE_CHECKING:
    from celery.worker import WorkController


def install(app: Celery) -> None:
    """Make an application's workers discard tasks in a loop instead of recursively.

    Raises:
        UnsupportedVersion: if Celery lacks the target of the patch.
    """
    patches.SEMAPHORE_RELEASE.require()
    app.steps["worker"].add(_IterativeRelease)


class _IterativeRelease(bootsteps.Step):
    requires = ("celery.worker.components:Pool",)

    def create(self, worker: WorkController) -> None:
        if worker.semaphore:
            patches.SEMAPHORE_RELEASE.set(worker, _iteratively(worker._quick_release))


def _iteratively(release: Callable[[], None]) -> Callable[[], None]:
    """Return a function that postpones a nested call until the outer call has returned. Only the event loop calls it."""
    pending = 0

    def release_in_turn() -> None:
        nonlocal pending
        pending += 1
        if pending > 1:
            return
        try:
            while pending:
                release()
                pending -= 1
        finally:
            pending = 0

    return release_in_turn
