"""Formats text for terminals and logs."""

from __future__ import annotations

import re

_COLOUR_CODE = re.compile(r"\x1b\[[0-9;:]*m")


def without_colours(text: str) -> str:
    """Remove the escape sequences that set colours and styles."""
    return _COLOUR_CODE.sub("", text)


def printable(text: str, keep: str = "\n") -> str:
    """Remove colour codes, and replace each other control character that is not in `keep`.

    Use this for any text that comes from a task, because its sender could otherwise control the reader's terminal.
    """
    return "".join(char if char.isprintable() or char in keep else "\N{REPLACEMENT CHARACTER}" for char in without_colours(text))


def duration(seconds: int | None) -> str:
    """Format seconds as H:MM:SS, and None as a dash."""
    if seconds is None:
        return "-"
    minutes, seconds = divmod(seconds, 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{seconds:02}"
