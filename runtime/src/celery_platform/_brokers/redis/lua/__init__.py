"""Scripts that Redis runs, each in a file beside this one, which says what it takes and returns."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from importlib.resources import files
from typing import Any

import redis
from redis import exceptions

#: Bytes of a piece: well below 1 MiB, the lowest value of Redis' proto-max-bulk-len and client-query-buffer-limit.
PIECE = 2**18


def pieces(text: str) -> list[bytes]:
    """Split a text into arguments that a script joins again.

    A message that Redis has accepted can grow beyond its limit for one argument, as a dead letter or by the mark of a redelivery.
    """
    data = text.encode()
    return [data[offset : offset + PIECE] for offset in range(0, len(data), PIECE)]


class Script:
    """A script, which a server is given when it does not know it: one that has restarted, or a replica that was promoted."""

    def __init__(self, name: str) -> None:
        self.text = files(__package__).joinpath(f"{name}.lua").read_text()
        self.sha = hashlib.sha1(self.text.encode(), usedforsecurity=False).hexdigest()

    def command(self, keys: Sequence[str], *arguments: Any) -> list[Any]:
        """Return the command that runs it. The keys have their prefix: kombu's clients give it to the first one alone."""
        return ["EVALSHA", self.sha, len(keys), *keys, *arguments]

    def run(self, client: Any, keys: Sequence[str], *arguments: Any) -> Any:
        """Return what it returns.

        Raises:
            redis.RedisError: if the server does not answer, or refuses it.
        """
        execute: Any = redis.Redis.execute_command
        try:
            return execute(client, *self.command(keys, *arguments))
        except exceptions.NoScriptError:
            execute(client, "SCRIPT LOAD", self.text)
            return execute(client, *self.command(keys, *arguments))


CLAIM, RELEASE, RENEW, RESTORE, SCHEDULE = (Script(name) for name in ("claim", "release", "renew", "restore", "schedule"))
ASK_CIRCUIT, COUNT_FAILURE, FORGET_FAILURES = (Script(name) for name in ("ask_circuit", "count_failure", "forget_failures"))
KEEP_LETTER, REPLAY_LETTER = Script("keep_letter"), Script("replay_letter")
TAKE_TURN = Script("take_turn")
