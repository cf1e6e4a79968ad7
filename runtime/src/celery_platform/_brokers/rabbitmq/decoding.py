"""DOCSTRING."""

from __future__ import annotations

import logging
from typing import Any

from amqp import serialization, spec

from celery_platform._core.messages import MAX_NESTING, UNREADABLE_CONTENT_TYPE, is_plain

logger = logging.getLogger("celery_platform.rabbitmq_transport")

#: Header with the properties of a message as RabbitMQ sent them, where they cannot be read.
RAW_PROPERTIES = "celery_platform_raw_properties"
decode_properties = serialization.PROPERTY_CLASSES[spec.Basic.CLASS_ID]


def decode_any_properties(buffer: Any, offset: int) -> tuple[dict[str, Any], int]:
    """Return the properties of a message, its headers among them; where they cannot be read, as ones that make it a dead letter.

    py-amqp (amqp/serialization.py, _read_item) reads tables in tables as deep as they are, and times that no clock has. What it raises
    then ends the worker or its connection, and each next one's, since the message is not acknowledged. Can go when it does not raise.
    """
    try:
        properties, end = decode_properties(buffer, offset)
        if not is_plain(properties):
            raise ValueError(f"A header name is not a string, or headers are nested more than {MAX_NESTING} levels deep")
    except Exception as error:
        logger.error("Cannot decode the properties of a message: %s: %s", type(error).__name__, error)
        raw = bytes(buffer[offset:])
        return {"content_type": UNREADABLE_CONTENT_TYPE, "content_encoding": "binary", "application_headers": {RAW_PROPERTIES: raw}}, len(
            buffer
        )
    return properties, end


def with_valid_routing_key(payload: Any) -> Any:
    """Return the arguments of `basic.deliver` with their last one, the routing key, in UTF-8."""
    # Before it: class and method, the consumer's tag and its length, the message's tag, a bit, the exchange and its length, a length.
    exchange = 4 + 1 + payload[4] + 8 + 1
    start = exchange + 1 + payload[exchange] + 1
    key = bytes(payload[start:])
    try:
        key.decode()
    except UnicodeDecodeError:
        return bytes(payload[:start]) + bytes(byte if byte < 128 else ord("?") for byte in key)
    return payload
