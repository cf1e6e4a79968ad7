"""Provides kombu's helpers for delayed delivery on RabbitMQ, or their backports on kombu 5.4."""

from __future__ import annotations

import re

try:
    from kombu.transport.native_delayed_delivery import (
        CELERY_DELAYED_DELIVERY_EXCHANGE,
        MAX_LEVEL,
        MAX_NUMBER_OF_BITS_TO_USE,
        bind_queue_to_native_delayed_delivery_exchange,
        calculate_routing_key,
        declare_native_delayed_delivery_exchanges_and_queues,
        level_name,
    )
except ImportError:
    # kombu 5.4. The backports have simpler signatures, hence the type: ignore.
    from celery_platform._compat.kombu54_delays import (  # type: ignore[assignment]
        CELERY_DELAYED_DELIVERY_EXCHANGE,
        MAX_LEVEL,
        MAX_NUMBER_OF_BITS_TO_USE,
        bind_queue_to_native_delayed_delivery_exchange,
        calculate_routing_key,
        declare_native_delayed_delivery_exchanges_and_queues,
        level_name,
    )

__all__ = [
    "CELERY_DELAYED_DELIVERY_EXCHANGE",
    "DELAY_PREFIX",
    "MAX_LEVEL",
    "MAX_NUMBER_OF_BITS_TO_USE",
    "bind_queue_to_native_delayed_delivery_exchange",
    "calculate_routing_key",
    "declare_native_delayed_delivery_exchanges_and_queues",
    "level_name",
]


#: Matches the binary delay that is prefixed to the routing key of a delayed message.
DELAY_PREFIX = re.compile(rf"^(?:[01]\.){{{MAX_NUMBER_OF_BITS_TO_USE}}}")
