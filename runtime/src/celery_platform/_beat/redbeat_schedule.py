"""Makes RedBeat tolerate other writers: an invalid entry does not stop beat, and recording a run undoes no edit."""

from __future__ import annotations

import json
import logging
from typing import Any

from celery.beat import ScheduleEntry

from celery_platform._beat import entries
from celery_platform._compat import extensions
from celery_platform._core.messages import MALFORMED_ERRORS

logger = logging.getLogger("celery_platform.beat")


class _ValidatedEntry(extensions.Wrapper):
    @classmethod
    def from_key(cls, key: str, *args: Any, **options: Any) -> ScheduleEntry:
        try:
            entry = super().from_key(key, *args, **options)
            # Raises for a schedule that cannot be evaluated, such as 30 February.
            _ = entry.score
        except (KeyError, OSError):
            raise
        except (*MALFORMED_ERRORS, RuntimeError) as error:
            logger.error("The RedBeat entry %.200r is invalid, and does not run until it is saved again: %s", key, type(error).__name__)
            # RedBeat then removes the entry from its index, and keeps the definition.
            raise KeyError(key) from error
        return entry


class TolerantScheduler(extensions.Wrapper):
    """A mixin for `RedBeatScheduler`."""

    def __init__(self, *args: Any, **options: Any) -> None:
        self.Entry: Any = extensions.subclass(self.Entry, [_ValidatedEntry])
        super().__init__(*args, **options)

    def reserve(self, entry: ScheduleEntry) -> Any:
        """Record a run, unless its task has already deleted or rescheduled the entry. Raises the errors of redis-py."""
        from redbeat.decoder import RedBeatJSONEncoder
        from redbeat.schedulers import get_redis

        def read() -> Any:
            try:
                stored = self.Entry.from_key(entry.key, app=self.app)
            except KeyError:
                return None
            return stored if stored.last_run_at == entry.last_run_at else None

        def record(pipe: Any) -> Any:
            if (stored := read()) is None:
                return None
            # The writes of RedBeat's own method, which cannot join a transaction.
            advanced = ScheduleEntry._next_instance(stored)
            meta = {"last_run_at": advanced.last_run_at, "total_run_count": advanced.total_run_count}
            pipe.multi()
            pipe.hset(entry.key, "meta", json.dumps(meta, cls=RedBeatJSONEncoder))
            pipe.zadd(self.app.redbeat_conf.schedule_key, {entry.key: advanced.score})
            return advanced

        if entries.overrides(type(self), "reserve"):
            return super().reserve(entry)
        if entries.overrides(self.Entry, "__next__", "_next_instance"):
            return super().reserve(stored) if (stored := read()) else entry
        return get_redis(self.app).transaction(record, entry.key, value_from_callable=True) or entry
