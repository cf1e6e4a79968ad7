"""DOCSTRING."""

from __future__ import annotations

from typing import Any

from kombu import pidbox

from celery_platform._brokers.redis.producing import listeners


class Mailbox(pidbox.Mailbox):
    """Asks workers by remote control, and waits no longer than until all who were asked have answered.

    kombu waits until none has answered for a second (kombu/pidbox.py, _collect), since it does not know how many there
    are. Redis tells it. Can go when kombu asks.
    """

    def _publish(self, *arguments: Any, **options: Any) -> Any:
        listeners.count = None
        return super()._publish(*arguments, **options)  # type: ignore[no-untyped-call]

    @property
    def asked(self) -> int | None:
        """How many workers got this thread's latest question; None if it is not known."""
        return getattr(listeners, "count", None)

    def _collect(self, ticket: Any, limit: Any = None, timeout: Any = 1, callback: Any = None, *arguments: Any, **options: Any) -> Any:
        collect: Any = super()._collect
        if limit or not (asked := self.asked):
            return collect(ticket, limit, timeout, callback, *arguments, **options)
        replies = []

        # kombu's `limit` would also count late replies to an earlier request.
        def count(reply: Any) -> None:
            if callback:
                callback(reply)
            replies.append(reply)
            if len(replies) >= asked:
                raise TimeoutError

        unclaimed = collect(ticket, None, timeout, count, *arguments, **options)
        return replies or unclaimed
