"""Tells the errors of a broker that no retry can fix from those of a broker that is temporarily unavailable."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from amqp import spec
from amqp.exceptions import IrrecoverableChannelError, PreconditionFailed
from celery.exceptions import Reject
from kombu.exceptions import ChannelError, OperationalError, SerializationError
from redis import exceptions

from celery_platform._core.messages import MALFORMED_ERRORS
from celery_platform.exceptions import PlatformError

#: AMQP's reply code for a mandatory message that no queue takes.
NO_ROUTE = 312
#: Bytes that every Redis accepts in a command: its limits cannot be set below 1 MiB.
ALWAYS_ACCEPTED = 1_000_000


class TooLarge(OperationalError, PlatformError):
    """A message that exceeds a size limit of the broker."""


class RepublishFailed(Reject, PlatformError):
    """A task whose retry or deferral could not be published."""


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__


def is_too_large(error: BaseException) -> bool:
    """Return whether the broker refused a message for its size."""
    return any(
        isinstance(cause, TooLarge) or (isinstance(cause, PreconditionFailed) and "message size" in str(cause)) for cause in _causes(error)
    )


def is_permanent(error: BaseException) -> bool:
    """Return whether publishing the same message again will fail too: for its size or form, a missing permission or a missing queue."""
    # Errors of TLS, such as an expired certificate, are ValueErrors as well as OSErrors.
    if isinstance(error, (*MALFORMED_ERRORS, SerializationError)) and not isinstance(error, OSError):
        return True
    return any(
        isinstance(cause, TooLarge | exceptions.NoPermissionError)
        or (isinstance(cause, ChannelError) and cause.reply_code == NO_ROUTE)
        # A refused login says nothing about the message.
        or (isinstance(cause, IrrecoverableChannelError) and cause.method_sig not in (spec.Connection.Open, (0, 0)))
        for cause in _causes(error)
    )


def is_protocol_error(reply: Any) -> bool:
    """Return whether a reply of Redis is the error that it sends for an oversized argument, before it closes the connection."""
    return isinstance(reply, exceptions.ResponseError) and "Protocol error" in str(reply)


def within_redis_limits(client: Any, size: int, write: Callable[[], Any]) -> Any:
    """Write a value of `size` bytes to Redis, and return the reply.

    Redis closes the connection of a client that exceeds proto-max-bulk-len or client-query-buffer-limit, and only administrators can
    read these settings. So a large value counts as too large if that happens twice while Redis answers other commands.

    Raises:
        TooLarge: in that case.
        redis.RedisError: on other errors.
    """
    if size <= ALWAYS_ACCEPTED:
        return write()
    for _ in range(2):
        try:
            return write()
        except exceptions.ConnectionError:
            pass
        except exceptions.ResponseError as error:
            if not is_protocol_error(error):
                raise
        with suppress(exceptions.NoPermissionError):
            client.ping()
    raise TooLarge(
        f"Redis rejected a message of {size} bytes. Check its proto-max-bulk-len and client-query-buffer-limit settings."
    ) from None


def is_transient_write_error(error: Exception) -> bool:
    """Tell whether Redis refuses writes for a while only.

    For want of replicas or memory, while it becomes a replica, or until an operator removes a key that somebody has made
    something else than a queue.
    """
    # redis-py tells which command of a pipeline it was.
    told = str(error).rpartition(" of pipeline caused error: ")[2]
    return isinstance(error, exceptions.OutOfMemoryError) or told.startswith(("NOREPLICAS", "UNBLOCKED", "WRONGTYPE"))


#: Seconds until the next try of a claim or a publish that Redis refuses for a while.
REFUSED_WAIT = 0.5


class Unconfirmed(OperationalError, PlatformError):
    """A publish that Redis refused for now, or that too few replicas confirmed in time. It is safe to publish again."""

    # Result backends store this name, and processes of earlier releases look it up.
    __module__ = "celery_platform.redis_transport"
