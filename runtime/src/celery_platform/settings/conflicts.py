"""Finds settings that are valid individually, but not in combination."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from celery_platform.settings._problems import problem
from celery_platform.settings.values import PREFIX

if TYPE_CHECKING:
    from celery_platform.settings.model import Settings


class Conflict(NamedTuple):
    """A problem with a combination of settings: their field names, and a message in the format of BadSettings."""

    inputs: set[str]
    text: str


def find_conflicts(settings: Settings) -> Iterator[Conflict]:
    """Yield the conflicts between settings whose values are valid individually."""
    names = [queue.name for queue in settings.queues]
    known = f"a queue in {PREFIX}QUEUES ({', '.join(names)})"
    if 0 < settings.time_limit <= settings.soft_time_limit:
        message = problem("SOFT_TIME_LIMIT", f"is {settings.soft_time_limit}", f"less than {PREFIX}TIME_LIMIT ({settings.time_limit})")
        yield Conflict({"soft_time_limit", "time_limit"}, message)
    if settings.retry_backoff > settings.retry_backoff_max:
        message = problem(
            "RETRY_BACKOFF", f"is {settings.retry_backoff}", f"at most {PREFIX}RETRY_BACKOFF_MAX ({settings.retry_backoff_max})"
        )
        yield Conflict({"retry_backoff", "retry_backoff_max"}, message)
    if len(set(names)) != len(names):
        yield Conflict({"queues"}, problem("QUEUES", f"is {names}", "unique queue names"))
    if settings.default_queue not in names:
        yield Conflict({"default_queue", "queues"}, problem("DEFAULT_QUEUE", f"is {settings.default_queue}", known))
    for pattern, route in settings.routes.items():
        if route.queue is not None and route.queue not in names:
            yield Conflict({"routes", "queues"}, problem("ROUTES", f"sends {pattern} to {route.queue}", known))
    if settings.encryption != "off" and settings.encryption_keys is None:
        message = problem("ENCRYPTION", f"is {settings.encryption}", "off, unless there is a credential encryption_keys")
        yield Conflict({"encryption", "encryption_keys"}, message)
    if (settings.tls_cert_file is None) != (settings.tls_key_file is None):
        message = problem("TLS_CERT_FILE", f"and {PREFIX}TLS_KEY_FILE are not both set", "both or neither")
        yield Conflict({"tls_cert_file", "tls_key_file"}, message)
    if settings.confirm_replicas and not (settings.uses_redis_broker and settings.redis_transport == "atomic"):
        allowed = f"0, unless the broker is Redis and {PREFIX}REDIS_TRANSPORT is atomic"
        message = problem("CONFIRM_REPLICAS", f"is {settings.confirm_replicas}", allowed)
        yield Conflict({"broker_url", "confirm_replicas", "redis_transport"}, message)
    if settings.concurrency_limits and settings.redis_store is None:
        found = f"is {settings.concurrency_limits}, but the deployment has no Redis to hold the slots"
        allowed = f"no limits, unless the broker or {PREFIX}RESULT_BACKEND is Redis (add a host to the group redis)"
        yield Conflict({"broker_url", "concurrency_limits", "result_backend"}, problem("CONCURRENCY_LIMITS", found, allowed))
    if settings.coalesce and settings.redis_store is None:
        allowed = f"an empty list, unless the broker or {PREFIX}RESULT_BACKEND is Redis (add a host to the group redis)"
        yield Conflict({"broker_url", "coalesce", "result_backend"}, problem("COALESCE", f"is {settings.coalesce}", allowed))
    if settings.uses_redis_broker and settings.redis_transport == "kombu":
        yield from _kombu_transport_conflicts(settings)
    if settings.uses_rabbitmq:
        yield from _rabbitmq_conflicts(names)


def _kombu_transport_conflicts(settings: Settings) -> Iterator[Conflict]:
    inputs = {"broker_url", "redis_transport", "time_limit", "visibility_timeout"}
    formula = f"{PREFIX}VISIBILITY_TIMEOUT minus {PREFIX}TIME_LIMIT"
    if not settings.time_limit < settings.visibility_timeout:
        allowed = f"more than {PREFIX}TIME_LIMIT ({settings.time_limit}), so that running tasks are not redelivered"
        yield Conflict(inputs, problem("VISIBILITY_TIMEOUT", f"is {settings.visibility_timeout}", allowed))
        return
    if settings.retry_tasks and settings.retry_backoff_max >= settings.longest_wait:
        message = problem("RETRY_BACKOFF_MAX", f"is {settings.retry_backoff_max}", f"less than {settings.longest_wait} ({formula})")
        yield Conflict(inputs | {"retry_tasks", "retry_backoff_max"}, message)
    for glob, breaker in settings.breakers.items():
        if breaker.reset * 2 > settings.longest_wait:
            message = problem("BREAKERS", f"is {breaker.reset}", f"at most half of {settings.longest_wait} ({formula})", f"[{glob}][reset]")
            yield Conflict(inputs | {"breakers"}, message)


def _rabbitmq_conflicts(names: list[str]) -> Iterator[Conflict]:
    """Yield a conflict for each pair of queues, such as `orders` and `eu.orders`, that would both receive one delayed message.

    kombu binds a queue to every delayed message whose routing key ends with the queue's name: `#.orders`
    (bind_queue_to_native_delayed_delivery_exchange in kombu/transport/native_delayed_delivery.py). This check can be removed when the
    binding matches exactly the 28 words of the delay, followed by the name.
    """
    for name in names:
        for longer in names:
            if longer.endswith(f".{name}"):
                found = f"contains {name} and {longer}, so RabbitMQ would deliver countdown tasks for {longer} to both"
                yield Conflict(
                    {"broker_url", "queues"}, problem("QUEUES", found, "queue names that do not end with a dot and another queue's name")
                )
