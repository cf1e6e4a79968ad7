"""Parses messages from Redis, and wraps malformed ones so that they can become dead letters."""

from __future__ import annotations

from base64 import b64encode
from typing import Any

from kombu.transport import virtual
from kombu.utils.encoding import bytes_to_str, str_to_bytes
from kombu.utils.json import dumps, loads

from celery_platform._core.messages import MALFORMED_ERRORS, MAX_NESTING, UNREADABLE_CONTENT_TYPE, is_plain


def unreadable_payload(text: bytes, tag: str, queue: str) -> dict[str, Any]:
    """Return a valid kombu payload whose body is the raw text of a malformed message."""
    return {
        "body": b64encode(text).decode(),
        "headers": {},
        "content-type": UNREADABLE_CONTENT_TYPE,
        "content-encoding": "binary",
        "properties": {"body_encoding": "base64", "delivery_tag": tag, "delivery_info": {"exchange": "", "routing_key": queue}},
    }


def parse_payload(text: bytes, tag: str, queue: str) -> dict[str, Any]:
    """Parse a message from a queue, and replace the sender's delivery tag with the tag of the claim."""
    try:
        message: dict[str, Any] = loads(bytes_to_str(text))
        properties = message["properties"]
        delivery = properties["delivery_info"]
        if not (isinstance(delivery["exchange"], str | None) and isinstance(delivery["routing_key"], str | None)):
            raise ValueError("The message has no valid exchange or routing key.")
        if not all(isinstance(message.get(name), str | None) for name in ("body", "content-type", "content-encoding")):
            raise ValueError("The message body, content type or content encoding is not a string.")
        if not is_plain(message):
            raise ValueError(f"The message is nested more than {MAX_NESTING} levels deep.")
        properties["delivery_tag"] = tag
        # The message may be republished to this key, so use the queue that it came from and not the sender's value.
        delivery["routing_key"] = queue
    except MALFORMED_ERRORS:
        return unreadable_payload(text, tag, queue)
    return message


class Message(virtual.Message):
    """A message that wraps a malformed payload as its body. kombu's class raises, which terminates every worker that receives it."""

    def __init__(self, payload: dict[str, Any], channel: virtual.Channel | None = None, **options: Any) -> None:
        try:
            super().__init__(payload, channel=channel, **options)  # type: ignore[no-untyped-call]
        except MALFORMED_ERRORS:
            properties = payload["properties"]
            unreadable = unreadable_payload(
                str_to_bytes(dumps(payload)), properties["delivery_tag"], properties["delivery_info"]["routing_key"]
            )
            super().__init__(unreadable, channel=channel, **options)  # type: ignore[no-untyped-call]
