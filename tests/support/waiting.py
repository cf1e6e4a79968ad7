"""Waiting for what a test expects, instead of for a time."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

# The seconds that tests give are those of an idle machine. One that runs CI may be slow, and does other things beside.
PATIENCE = 4


def wait_for(
    what: str,
    condition: Callable[[], Any],
    seconds: float = 30,
    every: float = 0.1,
    why: Callable[[], Any] = str,
    patience: float = PATIENCE,
) -> Any:
    """Return the first true value of a condition; raise AssertionError, naming it and `why`, if none comes in time.

    With a `patience` of 1, `seconds` is what is promised, on any machine.
    """
    seconds *= patience
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if value := condition():
            return value
        time.sleep(every)
    raise AssertionError(f"not within {seconds} s: {what} {why()}".rstrip())
