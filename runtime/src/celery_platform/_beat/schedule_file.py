"""Makes the file-based scheduler write its last run times to the file, so that they survive when beat is killed.

Up to Python 3.12, `shelve` uses `dbm.ndbm` unless gdbm is installed, which it is not on Debian 12. That module has no `sync`, and writes
only when the file is closed.
"""

from __future__ import annotations

from typing import Any

from celery import Celery
from celery.beat import PersistentScheduler

from celery_platform._beat import scheduler_mixins
from celery_platform._core import patching


class _FlushingScheduler(PersistentScheduler):
    _store: Any

    def sync(self) -> None:
        super().sync()
        if type(getattr(self._store, "dict", None)).__module__ == "_dbm":
            self._store.close()
            self._store = self._open_schedule()


def install(app: Celery) -> None:
    """Extend the scheduler of an application's beat if it is file-based.

    Raises:
        UnsupportedVersion: if Celery lacks an attribute that the extension uses.
    """
    patching.require(PersistentScheduler, "_store", "_open_schedule")
    scheduler_mixins.add(app, _FlushingScheduler)
