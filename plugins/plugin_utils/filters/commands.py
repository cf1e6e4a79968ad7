"""Filters that validate the application's deploy and rollback commands, which are split into words but not run by a shell."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from typing import Any

SHELL_OPERATORS = {"&&", "||", "|", "&", "<", ">", ">>", "2>", "2>&1"}


def _words(command: str) -> list[str]:
    try:
        return shlex.split(str(command))
    except ValueError:
        return []


def invalid_commands(commands: Iterable[str]) -> list[str]:
    """Return the positions ("command 2") of commands that are empty or have an unclosed quote. Their text may contain a secret."""
    return [f"command {number}" for number, command in enumerate(commands, 1) if not _words(command)]


def shell_syntax(commands: Iterable[str], variables: Iterable[str]) -> list[str]:
    """Return the operators, and the references to these variables, that the commands would pass on as plain text."""
    known = set(variables)
    found = []
    for words in map(_words, commands):
        # The script of `sh -c` has its own interpreter.
        if not any(re.fullmatch(r"-[a-z]*c", word) for word in words):
            found += [f"${name}" for word in words for name in re.findall(r"\$\{?(\w+)", word) if name in known]
        found += [word for word in words if word in SHELL_OPERATORS]
    return list(dict.fromkeys(found))


class FilterModule:
    """The filters of this file."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        return {"invalid_commands": invalid_commands, "shell_syntax": shell_syntax}
