"""The objects in a document of definitions, which has the format of `rabbitmqctl export_definitions`."""

from __future__ import annotations

import json
from typing import Any

Document = dict[str, Any]
Item = dict[str, Any]
#: The values of an object's `KEYS`.
Key = tuple[str, ...]

#: The fields that identify an object of each kind. A binding has no other fields.
KEYS = {
    "vhosts": ("name",),
    "users": ("name",),
    "parameters": ("vhost", "component", "name"),
    "permissions": ("vhost", "user"),
    "policies": ("vhost", "name"),
    "exchanges": ("vhost", "name"),
    "queues": ("vhost", "name"),
    "bindings": ("vhost", "source", "routing_key", "destination_type", "destination", "arguments"),
}
#: The kinds of objects that RabbitMQ cannot modify (rabbitmq.com/docs/queues: property equivalence).
IMMUTABLE = ("exchanges", "queues")
#: The exchange from which delayed tasks reach their queues.
DELAYED = "celery_delayed_delivery"


def key_of(kind: str, item: Item) -> Key:
    """Return the key of an object. The arguments of a binding are encoded as JSON."""
    return tuple(json.dumps(item[name]) if name == "arguments" else item[name] for name in KEYS[kind])


def by_key(document: Document, kind: str) -> dict[Key, Item]:
    """Return a document's objects of a kind. Of two objects with the same key, the last counts."""
    return {key_of(kind, item): item for item in document[kind]}


def keys_of(document: Document, kind: str) -> set[Key]:
    """Return the keys of a document's objects of a kind."""
    return set(by_key(document, kind))


def names_of(document: Document, kind: str) -> set[str]:
    """Return the names of a document's users or vhosts."""
    return {item["name"] for item in document[kind]}


def title(kind: str, key: Key) -> str:
    """Return the name of an object for messages, such as `queue orders/critical`."""
    name = "policy" if kind == "policies" else kind.removesuffix("s")
    return f"{name} {'/'.join(key[:2])} {' '.join(key[2:]).removesuffix('{}')}".strip()
