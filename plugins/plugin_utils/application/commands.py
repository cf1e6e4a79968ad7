"""Validates and reports the application's commands, which are split into words but not run by a shell."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from pathlib import PurePath
from typing import Any

from ...module_utils.host.text import printable

#: The lines of a failed command's output that are shown.
OUTPUT_LINES = 40
QUOTED = re.compile(r"""\\.|"(?:\\.|[^"\\])*"|'[^']*'""", re.DOTALL)
#: An operator at the start of a word, or a semicolon at its end. Within a word, as in a URL or `celery>=5`, it is meant literally.
OPERATOR = re.compile(r"(?<!\S)\d?[<>|&]+|&&|;(?!\S)")
SUBSTITUTION = re.compile(r"(?<!\\)(?:\$\(|`)")
HOME_DIRECTORY = re.compile(r"(?<!\S)~(?=[\w-]*/|\s|$)")
WILDCARD = re.compile(r"[*?]|\[(?=\w-\w\]|\d+\])|\{(?=[^{}]*,[^{}]*\})")
#: An option, an anchored regular expression, an assignment, or an address. A shell would find no file, and pass the word on unchanged.
NO_PATH = re.compile(r"[-^].*|.*[=:].*")
FILE_PATTERN = re.compile(r"[^.]*\*[^.]*\.\w+")
#: Options whose program expands the pattern itself.
PATTERN_OPTION = re.compile(r"-i|-i?(name|path|wholename|regex)|--[\w-]*(clude|ignore|pattern|glob|match|filter|wildcards)[\w-]*")
#: Programs whose arguments are paths, even without a slash.
FILE_PROGRAMS = {"cat", "chmod", "chown", "cp", "gzip", "ln", "ls", "mkdir", "mv", "rm", "rmdir", "tar", "touch"}
#: The options whose argument is SQL or JavaScript, in which a backtick is a quote, and the programs whose `-e` means something else.
CODE_OPTION = re.compile(r"\s(-[A-Z]*e|--(execute|eval|command))[\s=]+\"")
TEXT_PROGRAM = re.compile(r"(^|[\s/])(echo|grep|sed)\s")
#: The variables that every command has, apart from the application's.
SYSTEM_VARIABLES = {"CREDENTIALS_DIRECTORY", "HOME", "PATH", "PWD", "TMPDIR", "USER"}
VARIABLE = re.compile(r"(?<!\\)\$\{?([A-Za-z_]\w*)")
#: The semicolon that ends `find -exec` is an argument of find.
FIND_TERMINATOR = re.compile(r"(\s-exec(?:dir)?\s[^;]*\s);")
SHELLS = {"sh", "bash", "dash", "zsh"}


def _words(command: str) -> list[str]:
    try:
        return shlex.split(str(command))
    except ValueError:
        return []


def invalid_commands(commands: Iterable[str]) -> list[str]:
    """Return the positions ("command 2") of commands that are empty or have an unclosed quote. Their text may contain a secret."""
    return [f"command {number}" for number, command in enumerate(commands, 1) if not _words(command)]


def _scripts(command: str) -> list[str]:
    """Return the arguments that have their own interpreter, as in `sh -c`, `python -c` and `ssh`.

    Unless a shell gets it, an argument that starts with a variable is a value, as in `alembic -c $CONFIG`.
    """
    words = _words(command)
    programs = [PurePath(word).name for word in words]
    if programs[:1] == ["ssh"]:
        return words[1:]
    if SHELLS.isdisjoint(programs):
        return [argument for option, argument in pairwise(words) if re.fullmatch(r"-[a-z]*c", option) and not argument.startswith("$")]
    # A shell's script is its first operand, and further options may follow `-c`.
    starts = [index for index, word in enumerate(words) if re.fullmatch(r"-[a-zA-Z]*c[a-zA-Z]*", word)]
    return [next((word for word in words[start:] if not word.startswith("-")), "") for start in starts]


def _path_wildcards(unquoted: str) -> Iterator[str]:
    """Yield the wildcards in paths. Any other is meant literally, as in `--forwarded-allow-ips *` or `orders.tasks.*`."""
    words = unquoted.split()
    for previous, word in pairwise(words):
        if NO_PATH.fullmatch(word):
            continue
        # Build tools expand `**` themselves, and sh does not.
        is_file = "**" not in word and ("/" in word or (FILE_PATTERN.fullmatch(word) and not previous.startswith("-")))
        is_pattern = PATTERN_OPTION.fullmatch(previous)
        if (PurePath(words[0]).name in FILE_PROGRAMS or is_file) and not is_pattern:
            yield from WILDCARD.findall(word)


def shell_syntax(commands: Iterable[str], variables: Iterable[str]) -> list[str]:
    """Return the operators, variables and wildcards that only a shell would interpret. Text in single quotes or escaped is literal.

    Within double quotes, only the application's `variables` and the system's count: other names may belong to the argument's language.
    """
    known = {*variables, *SYSTEM_VARIABLES}
    found = []
    for command in map(str, commands):
        unquoted = QUOTED.sub("_", command)
        scripts = " ".join(_scripts(command))
        double_quoted = " ".join(text for text in QUOTED.findall(command) if text.startswith('"'))
        found += OPERATOR.findall(FIND_TERMINATOR.sub(r"\1", unquoted))
        found += SUBSTITUTION.findall(unquoted)
        has_code = CODE_OPTION.search(command) and not TEXT_PROGRAM.search(unquoted)
        interpreted = scripts + ("`" if has_code else "")
        found += [start for start in SUBSTITUTION.findall(double_quoted) if start not in interpreted]
        found += HOME_DIRECTORY.findall(unquoted)
        found += _path_wildcards(unquoted)
        names = [name for name in VARIABLE.findall(unquoted) if name in known or name.isupper()]
        names += [name for name in VARIABLE.findall(double_quoted) if name in known]
        found += [f"${name}" for name in names if name not in VARIABLE.findall(scripts)]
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
