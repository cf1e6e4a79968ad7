"""Reproduces upstream bugs on the plain libraries, and prints the results as JSON.

Usage: python runtime/tests/upstream REDIS_URL [NAME ...]

A reproduction is a public function in one of the `*_bugs.py` modules. It is named after the registry entry, or after the class that works
around the bug. It returns True if the bug is present and False if it is not, and raises if it cannot tell. The JSON then holds the
traceback. A reproduction that needs a server takes `redis_url`, which must be a disposable Redis: its data is deleted.

Nothing here may import celery_platform, whose patches would hide the bugs.
"""

from __future__ import annotations

import inspect
import json
import multiprocessing
import os
import signal
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from multiprocessing.connection import Connection
from pathlib import Path

import redis

#: Seconds that one reproduction may take.
TIMEOUT = 60


def find_reproductions() -> dict[str, Callable[..., bool]]:
    modules = [import_module(path.stem) for path in sorted(Path(__file__).parent.glob("*_bugs.py"))]
    return {
        name: function
        for module in modules
        for name, function in inspect.getmembers(module, inspect.isfunction)
        if function.__module__ == module.__name__ and not name.startswith("_")
    }


def report(reproduction: Callable[..., bool], redis_url: str, pipe: Connection) -> None:
    os.setpgid(0, 0)
    # Standard output is reserved for the JSON.
    os.dup2(2, 1)
    try:
        if "redis_url" in inspect.signature(reproduction).parameters:
            redis.Redis.from_url(redis_url).flushall()
            pipe.send(reproduction(redis_url))
        else:
            pipe.send(reproduction())
    except BaseException:
        pipe.send(traceback.format_exc())


def run_isolated(reproduction: Callable[..., bool], redis_url: str) -> bool | str:
    """Run a reproduction in a fork, and then kill its process group. It need not undo its changes or stop its worker."""
    reader, writer = multiprocessing.Pipe(duplex=False)
    process = multiprocessing.get_context("fork").Process(target=report, args=(reproduction, redis_url, writer))
    process.start()
    try:
        return reader.recv() if reader.poll(TIMEOUT) else f"No result after {TIMEOUT} seconds"
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.join()


def main(redis_url: str, *names: str) -> None:
    reproductions = find_reproductions()
    print(json.dumps({name: run_isolated(reproductions[name], redis_url) for name in names or reproductions}, indent=2))


if __name__ == "__main__":
    main(*sys.argv[1:])
