"""Makes the text of tasks and applications safe for a terminal."""

from __future__ import annotations

import re

_COLOUR_CODE = re.compile(r"\x1b\[[0-9;:]*m")


def without_colours(text: str) -> str:
    """Remove the escape sequences that set colours and styles."""
    return _COLOUR_CODE.sub("", text)


def printable(text: str, keep: str = "") -> str:
    """Remove colour codes, and replace each other control character that is not in `keep`."""
    return "".join(one if one.isprintable() or one in keep else "\N{REPLACEMENT CHARACTER}" for one in without_colours(text))
