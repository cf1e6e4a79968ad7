"""Keeps the memory that pool processes inherit from the main process shared between them.

Each garbage collection writes to the header of every object that it examines, which copies the object's page. Celery collects before
each fork, and the processes collect too. Frozen objects are exempt from collection, so the imported application stays shared.
"""

from __future__ import annotations

import atexit
import functools
import gc

from celery import Celery
from celery.concurrency import asynpool

from celery_platform._compat import extensions
from celery_platform._core import patching
from celery_platform.settings import Settings


def install(app: Celery, settings: Settings) -> None:
    """Make the prefork pools of this process freeze its objects before the first fork.

    Raises:
        UnsupportedVersion: if Celery lacks the method that is overridden here.
    """
    patching.require(asynpool.AsynPool, "_create_worker_process")
    extensions.add("process_pool", _Freezing)


class _Freezing(asynpool.AsynPool):
    def _create_worker_process(self, index: int) -> object:
        _freeze_once()
        return super()._create_worker_process(index)


# Only once: a later call would freeze running requests, whose reference cycles would never be collected.
@functools.cache
def _freeze_once() -> None:
    gc.collect()
    gc.freeze()
    # So that the finalizers of objects in reference cycles still run at exit.
    atexit.register(gc.unfreeze)
