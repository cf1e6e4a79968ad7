"""Bugs in py-amqp."""

from __future__ import annotations

import struct
import sys

from amqp import Message, spec

#: The property flag of `headers` in a content header frame.
HAS_HEADERS = 1 << 13


def amqp_properties() -> bool:
    """The frame reader raises for an impossible timestamp in a header, or for deeply nested headers."""
    assert not _is_unreadable(_headers(timestamp=1, depth=2))
    return _is_unreadable(_headers(timestamp=2**60, depth=1)) or _is_unreadable(_headers(timestamp=1, depth=sys.getrecursionlimit()))


def _headers(timestamp: int, depth: int) -> bytes:
    """Encode a timestamp inside `depth` tables, each with the single key `a`."""
    value = struct.pack(">cQ", b"T", timestamp)
    for _ in range(depth):
        field = b"\x01a" + value
        value = struct.pack(">cI", b"F", len(field)) + field
    # The outermost table has no type tag.
    return value[1:]


def _is_unreadable(headers: bytes) -> bool:
    try:
        Message().inbound_header(struct.pack(">HxxQH", spec.Basic.CLASS_ID, 0, HAS_HEADERS) + headers)
    except (OverflowError, OSError, ValueError, RecursionError):
        return True
    return False
