"""Reads the results that 0.2.0 and earlier stored as JSON, whatever the application's `result_serializer` was."""

from __future__ import annotations

from typing import Any

from celery.backends.base import Backend
from kombu.exceptions import DecodeError
from kombu.utils import json

from celery_platform._core import task_signals


class JsonFallback(Backend):
    """A result backend mixin that tries JSON if the application's serializer cannot decode a result."""

    @task_signals.propagating
    def decode(self, payload: str | bytes | None) -> Any:
        """Return the decoded result.

        Raises:
            DecodeError: if it is in neither format.
        """
        try:
            return super().decode(payload)
        except DecodeError as error:
            try:
                return json.loads(payload)
            except ValueError:
                raise error from None
