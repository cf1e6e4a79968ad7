"""Loads and runs the Lua scripts in this directory. Each script's header describes its arguments and its return value."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from importlib.resources import files
from typing import Any

import redis
from redis import exceptions

#: Bytes per piece. Well below 1 MiB, the lowest value of Redis' proto-max-bulk-len and client-query-buffer-limit.
PIECE = 2**18
#: The source of each script by its SHA-1, for overdraft.py. Redis cannot return it.
SOURCES: dict[str, str] = {}


def pieces(text: str) -> list[bytes]:
    """Split a string into arguments, which a script joins again.

    A message that Redis has accepted can outgrow the limit for one argument when it becomes a dead letter or is marked as redelivered.
    """
    data = text.encode()
    return [data[offset : offset + PIECE] for offset in range(0, len(data), PIECE)]


class Script:
    """A Lua script. It is loaded on demand, because a restarted server or a promoted replica does not have it."""

    def __init__(self, name: str) -> None:
        self.text = files(__package__).joinpath(f"{name}.lua").read_text()
        self.sha = hashlib.sha1(self.text.encode(), usedforsecurity=False).hexdigest()
        SOURCES[self.sha] = self.text

    def command(self, keys: Sequence[str], *arguments: Any) -> list[Any]:
        """Return the command that runs the script. The keys must include the key prefix: kombu's clients add it only to the first."""
        return ["EVALSHA", self.sha, len(keys), *keys, *arguments]

    def run(self, client: redis.Redis, keys: Sequence[str], *arguments: Any) -> Any:
        """Run the script and return its result.

        Raises:
            redis.RedisError: if the server is unavailable or refuses the script.
        """
        execute: Any = redis.Redis.execute_command
        try:
            return execute(client, *self.command(keys, *arguments))
        except exceptions.NoScriptError:
            execute(client, "SCRIPT LOAD", self.text)
            return execute(client, *self.command(keys, *arguments))


CLAIM, RELEASE, RENEW, RESTORE, SCHEDULE = (Script(name) for name in ("claim", "release", "renew", "restore", "schedule"))
COUNT_FAILURE, FORGET_FAILURES = Script("count_failure"), Script("forget_failures")
KEEP_LETTER, REPLAY_LETTER = Script("keep_letter"), Script("replay_letter")
