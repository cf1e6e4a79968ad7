"""Supports an application whose serializers are not JSON."""

from __future__ import annotations

import functools
from typing import Any

from celery import Celery
from celery.backends.base import Backend
from kombu.exceptions import DecodeError
from kombu.utils import json

from celery_platform import mailbox
from celery_platform.settings import Settings


def install(app: Celery, settings: Settings) -> None:
    """Keep remote control in JSON, and keep the results readable that 0.2.0 and earlier stored as JSON whatever the application set."""
    if app.conf.task_serializer != "json":
        # Celery uses the serializer of tasks, but monitors do not load the application.
        mailbox.change(app, accept=["json"], serializer="json")
    if app.conf.result_serializer != "json" and settings.encryption_keys is None:
        _fall_back_to_json()


@functools.cache
def _fall_back_to_json() -> None:
    # On the class, because a producer may be configured while it creates its backend.
    decode = Backend.decode

    @functools.wraps(decode)
    def decode_either(backend: Any, payload: Any) -> Any:
        try:
            return decode(backend, payload)
        except DecodeError as error:
            try:
                return json.loads(payload)
            except ValueError:
                raise error from None

    Backend.decode = decode_either
