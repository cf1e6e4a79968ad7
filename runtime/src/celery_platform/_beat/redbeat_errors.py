"""Keeps an invalid RedBeat entry from stopping beat, and with it all other entries."""

from __future__ import annotations

import logging
from typing import Any

from celery.beat import ScheduleEntry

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
        self.Entry: type = extensions.subclass(self.Entry, [_ValidatedEntry])
        super().__init__(*args, **options)
