"""Provides kombu's helpers for delayed delivery on RabbitMQ, or their backports on kombu 5.4."""

from __future__ import annotations

import re

try:
    from kombu.transport import native_delayed_delivery as _helpers
except ImportError:
    # kombu 5.4. mypy does not let a name refer to either of two modules, hence the type: ignore.
    from celery_platform._compat import kombu54_delays as _helpers  # type: ignore[no-redef]

CELERY_DELAYED_DELIVERY_EXCHANGE = _helpers.CELERY_DELAYED_DELIVERY_EXCHANGE
MAX_LEVEL = _helpers.MAX_LEVEL
MAX_NUMBER_OF_BITS_TO_USE = _helpers.MAX_NUMBER_OF_BITS_TO_USE
bind_queue_to_native_delayed_delivery_exchange = _helpers.bind_queue_to_native_delayed_delivery_exchange
calculate_routing_key = _helpers.calculate_routing_key
declare_native_delayed_delivery_exchanges_and_queues = _helpers.declare_native_delayed_delivery_exchanges_and_queues
level_name = _helpers.level_name

#: Matches the binary delay that is prefixed to the routing key of a delayed message.
DELAY_PREFIX = re.compile(rf"^(?:[01]\.){{{MAX_NUMBER_OF_BITS_TO_USE}}}")
