"""DOCSTRING."""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable
from typing import Any

from celery import Celery, signals
from celery.worker.consumer.gossip import Gossip

from celery_platform._core import patches
from celery_platform._observability.event_validation import KindLimiter, read_events
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.events")


def install(app: Celery, settings: Settings) -> None:
    """Let workers not follow each other's events (gossip) unless the settings ask for it, and then by what is read here.

    They never hold elections: who wins one runs a task that an event names.
    """

    def choose(sender: Any, **_: Any) -> None:
        sender.options["without_gossip"] = sender.options.get("without_gossip") or not settings.gossip

    # Before the worker makes its consumer, which takes these options.
    signals.worker_init.connect(choose, weak=False)
    patches.GOSSIP_CONSUMERS.apply(_validating_gossip)


def _validating_gossip(get_consumers: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(get_consumers)
    def get_validating_consumers(gossip: Gossip, channel: Any) -> Any:
        consumers = get_consumers(gossip, channel)
        for consumer in consumers:
            # Celery's callback is partial(gossip.on_message, prepare).
            consumer.on_message = functools.partial(_follow, gossip, *consumer.on_message.args)
            consumer.on_decode_error = _ignore_undecodable
        return consumers

    return get_validating_consumers


def _follow(gossip: Any, prepare: Any, message: Any) -> None:
    for event in read_events(message):
        if event["hostname"] == gossip.hostname:
            gossip.clock.forward()
        elif event["type"].startswith("worker-"):
            gossip.update_state(prepare(event)[1])


def _ignore_undecodable(message: Any, error: Exception) -> None:
    logger.debug("Ignored an event message that cannot be decompressed: %s", type(error).__name__)


def validate_monitor_events() -> None:
    """Let what follows events in this process (Flower) get those alone that are read here, and keep no more than it needs of them."""
    allowed = KindLimiter()

    def take(receiver: Any, message: Any) -> None:
        for event in filter(allowed, read_events(message)):
            receiver.process(*receiver.event_from_message(event))

    def get_consumers(receiver: Any, consumer: Any, channel: Any) -> list[Any]:
        options = {"on_message": functools.partial(take, receiver), "on_decode_error": _ignore_undecodable, "accept": receiver.accept}
        return [consumer(queues=[receiver.queue], no_ack=True, **options)]

    patches.EVENT_CONSUMERS.apply(lambda _: get_consumers)
    patches.PENDING_CHILDREN.apply(_bounded)


def _bounded(add_child: Callable[..., Any]) -> Callable[..., Any]:
    def add_some(state: Any, task: Any) -> None:
        # Those whose parent never comes would stay for ever.
        if len(state._tasks_to_resolve) >= state.max_tasks_in_memory:
            state._tasks_to_resolve.clear()
        add_child(state, task)

    return add_some
