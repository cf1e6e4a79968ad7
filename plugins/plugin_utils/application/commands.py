"""Validates and reports the application's deploy and rollback commands, which are split into words but not run by a shell."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ...module_utils.host.text import printable

#: The lines of a failed command's output that are shown.
OUTPUT_LINES = 40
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


def commands_report(results: Sequence[Mapping[str, Any]], kind: str) -> str:
    """Describe which of the application's commands have run, and the one that failed; empty if none has run.

    Args:
        results: the registered results of the loop over the commands.
        kind: "deploy" or "rollback".
    """
    attempted = [result for result in results if not result.get("skipped")]
    succeeded = [f"    {printable(str(result['item']), 200)}" for result in attempted if not result.get("failed")]
    lines = []
    for result in (result for result in attempted if result.get("failed")):
        output = f"{result.get('stdout') or ''}\n{result.get('stderr') or ''}".strip() or str(result.get("msg", ""))
        lines += [f"A {kind} command failed with exit status {result.get('rc', 'unknown')}: {printable(str(result['item']), 200)}"]
        lines += [printable(line.expandtabs(), 500) for line in output.splitlines()[-OUTPUT_LINES:]]
        lines += ["The services were not switched, and no later command was run."]
    if succeeded:
        lines += [f"These {kind} commands had already run, and their changes were not reverted:", *succeeded]
    return "\n".join(lines)
