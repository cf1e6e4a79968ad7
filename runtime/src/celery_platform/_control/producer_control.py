"""Sends a producer's remote control commands through the producers' mailbox, if workers accept them there (authorization.py).

Any other command goes to Celery's own mailbox, which works for a process that has the application's login.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from amqp.exceptions import AccessRefused
from celery import Celery
from kombu import pidbox
from kombu.exceptions import OperationalError
from redis.exceptions import ResponseError

from celery_platform._brokers.errors import is_denied
from celery_platform._brokers.redis import control as redis_control
from celery_platform._brokers.redis import transport as redis_transport
from celery_platform._compat import mailbox
from celery_platform._core.constants import PRODUCER_NAMESPACE
from celery_platform.settings import Settings

#: While it waits for replies, a Redis channel redelivers the tasks of dead workers and deletes other clients' expired bindings. Producers
#: may do neither, and these attributes turn both off.
NO_HOUSEKEEPING = {"ack_emulation": False, "_bindings_swept_at": math.inf}


def install(app: Celery, settings: Settings) -> None:
    """Give a producer its mailbox. Call this after the Redis transport is installed."""
    if not settings.producer_commands:
        return
    base: Any = redis_control.Mailbox if settings.uses_redis_broker and redis_transport.is_installed() else pidbox.Mailbox

    class Mailbox(base):
        # Celery and monitoring tools recognise a class by its module.
        __module__ = base.__module__

        def _broadcast(self, command: str, *args: Any, channel: Any = None, **options: Any) -> Any:
            # Imported late, because it loads Celery's worker modules.
            from celery_platform._control import authorization

            channel = channel or self.connection.default_channel
            is_granted = authorization.is_granted_to_producers(command, settings)
            sender = authorization.in_namespace(self, PRODUCER_NAMESPACE) if is_granted else self
            with _without_housekeeping(channel), _explaining_refusal(command, is_granted):
                return base._broadcast(sender, command, *args, channel=channel, **options)

    mailbox.change(app, __class__=Mailbox)


@contextmanager
def _without_housekeeping(channel: Any) -> Iterator[None]:
    before = {name: getattr(channel, name) for name in NO_HOUSEKEEPING if hasattr(channel, name)}
    vars(channel).update({name: NO_HOUSEKEEPING[name] for name in before})
    try:
        yield
    finally:
        vars(channel).update(before)


@contextmanager
def _explaining_refusal(command: str, is_granted: bool) -> Iterator[None]:
    try:
        yield
    except (AccessRefused, ResponseError, OperationalError) as error:
        cause: BaseException | None = error
        while cause and not (isinstance(cause, AccessRefused) or is_denied(cause)):
            cause = cause.__cause__
        if cause is None or is_granted:
            raise
        raise OperationalError(
            f"This producer may not send the remote control command {command}. To allow inspect and revoke, set "
            "celery_app_producer_control to true. Run other commands with celery-exec on a worker host."
        ) from error
