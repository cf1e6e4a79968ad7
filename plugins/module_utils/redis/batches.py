"""Read and write many commands at a time. With `appendfsync always`, each transaction waits for one disk flush."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from .client import Client

#: Commands and bytes at which a transaction is sent. The server answers no other client while it runs one.
MOST_COMMANDS, MOST_BYTES = 1000, 2**20
#: Replies in one round trip. Each can be a message of several megabytes.
MOST_REPLIES = 25

Command = tuple[str | bytes | int, ...]
#: Commands that must be applied together.
Write = Sequence[Command]


def read_all(client: Client, commands: Iterable[Command]) -> Iterator[Any]:
    """Yield the reply to each command. Raises OSError or RedisError."""
    remaining = iter(commands)
    while page := list(islice(remaining, MOST_REPLIES)):
        yield from client.pipeline(page)


def write_all(client: Client, database: int, writes: Iterable[Write]) -> None:
    """Apply writes in their order. Raises OSError or RedisError."""
    batch: list[Command] = []
    size = 0
    for write in writes:
        batch += write
        size += sum(len(word) for command in write for word in command if isinstance(word, bytes))
        if len(batch) >= MOST_COMMANDS or size >= MOST_BYTES:
            _send(client, database, batch)
            batch, size = [], 0
    if batch:
        _send(client, database, batch)


def _send(client: Client, database: int, batch: list[Command]) -> None:
    client.pipeline([("SELECT", database), ("MULTI",), *batch, ("EXEC",)])
