"""Finds the variables that an application's error is about."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from ...module_utils.host import load_errors

CONNECTION_ERROR = re.compile(r"Network is unreachable|Connection refused|name resolution|OperationalError|ConnectionError")
#: Without their prefix, these parts of a name occur in unrelated errors.
COMMON_WORDS = {"DIR", "FILE", "HOST", "ID", "KEY", "MODE", "MODULE", "NAME", "PATH", "TYPE", "URL", "USER", "VALUE"}
READ_ONLY = "Read-only file system"
CODE_ERROR = re.compile(r"ModuleNotFoundError|ImportError|NameError|SyntaxError|AttributeError.*: module ")


def has_other_cause(error: str) -> bool:
    """Return whether an error is of a kind that a rejected value does not explain."""
    return bool(CONNECTION_ERROR.search(error) or CODE_ERROR.match(error) or READ_ONLY in error or load_errors.load_advice(error))


def named(error: str, names: Collection[str]) -> list[str]:
    """Return the variables that an error mentions. SHOP_LOG_LEVEL may also be spelled shop.log-level, logLevel or "log level"."""
    # The beginning has the exception's class and a file name.
    message = error.partition(": ")[2]

    def is_spelled(words: list[str]) -> bool:
        pattern = r"[\W_]{0,2}".join(map(re.escape, filter(None, words)))
        return bool(pattern and re.search(rf"(?i)\b{pattern}\b", message))

    exact = set(re.findall(r"\w+", message))
    return (
        [name for name in names if name in exact]
        or [name for name in names if is_spelled(name.split("_"))]
        or [name for name in names if is_spelled(name.split("_")[1:]) and name.partition("_")[2] not in COMMON_WORDS]
    )


def quoted(error: str, values: Mapping[str, str]) -> list[str]:
    """Return the variables whose values an error repeats. A short value counts only in quotes."""
    return [name for name, value in values.items() if f"'{value}'" in error or f'"{value}"' in error or (len(value) > 8 and value in error)]
