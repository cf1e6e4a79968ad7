"""Takes commands from the product's messages, so that a test runs the command that a user would copy."""

from __future__ import annotations

import re

#: A command ends at a backtick or at the end of its line.
COMMAND = re.compile(r"[^\s`]*\bcelery-(?:stack|platform) [^`\n]*")


def printed_command(output: str, after: str) -> str:
    """Return the first command that follows a text in the output. Raises AssertionError if there is none."""
    _, text, rest = output.partition(after)
    found = COMMAND.search(rest)
    assert text, f"{after!r} was not printed:\n{output}"
    assert found, f"No command follows {after!r}:\n{output}"
    return found[0].strip()
