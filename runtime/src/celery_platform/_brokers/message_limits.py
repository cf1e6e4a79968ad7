"""Refuses to send a task that exceeds a limit of the workers, which could only store it as a dead letter."""

from __future__ import annotations

import functools
from collections.abc import Callable
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import Any

from celery import Celery
from kombu.compression import get_encoder
from kombu.utils.encoding import ensure_bytes

from celery_platform._brokers.errors import TooLarge
from celery_platform._compat import extensions
from celery_platform._core import patches, patching
from celery_platform._core.context import assigned
from celery_platform._core.messages import MAX_DECOMPRESSED_SIZE, MAX_HEADER_NESTING, is_nested_within

#: Whether a task for the deployment is being sent. The application's other kombu messages are not read by workers, and are not limited.
_is_task = ContextVar("is_task", default=False)


def sending_task() -> AbstractContextManager[object]:
    """Return a context in which the limits apply to each published message."""
    return assigned(_is_task, True)


def install(app: Celery) -> None:
    """Make an application raise TooLarge for a task that exceeds a limit of the workers.

    Raises:
        UnsupportedVersion: if Celery or kombu lacks a method that is overridden here.
    """
    patches.MESSAGE_PREPARE.apply(_preparing_within_limits)
    patching.require(app.amqp, "_create_task_sender")
    extensions.extend_sender(app, _LimitedSender)


class _LimitedSender(extensions.Wrapper):
    def _create_task_sender(self) -> Callable[..., Any]:
        publish = super()._create_task_sender()

        def send_task_message(*args: Any, **options: Any) -> Any:
            with sending_task():
                return publish(*args, **options)

        return send_task_message


def _preparing_within_limits(prepare: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(prepare)
    def prepare_and_check(
        producer: Any,
        body: Any,
        serializer: str | None = None,
        content_type: str | None = None,
        content_encoding: str | None = None,
        compression: str | None = None,
        headers: Any = None,
    ) -> Any:
        if not _is_task.get():
            return prepare(producer, body, serializer, content_type, content_encoding, compression, headers)
        _check_headers(headers)
        body, content_type, content_encoding = prepare(producer, body, serializer, content_type, content_encoding, None, headers)
        if compression:
            encode, headers["compression"] = get_encoder(compression)
            body = encode(_checked_for_compression(ensure_bytes(body)))
        return body, content_type, content_encoding

    return prepare_and_check


def _check_headers(headers: dict[str, Any]) -> None:
    if is_nested_within(headers, MAX_HEADER_NESTING + 1):
        return
    name = next(name for name, value in headers.items() if not is_nested_within(value, MAX_HEADER_NESTING))
    raise TooLarge(f"The task's header {name!r} exceeds the limit of {MAX_HEADER_NESTING} nested lists and mappings")


def _checked_for_compression(body: bytes) -> bytes:
    if len(body) > MAX_DECOMPRESSED_SIZE:
        raise TooLarge(
            f"The task's body ({len(body)} bytes) exceeds the limit of {MAX_DECOMPRESSED_SIZE} bytes that workers decompress. "
            "Send the location of large data instead"
        )
    return body
