"""Adapt `celery-platform check` and `round-trip` to a release with an older runtime package.

A release keeps the runtime package that it was built with, and an image from a registry may have any version.
"""

from __future__ import annotations

import re
from typing import Any

#: The options of `check` that version 0.2.0 lacks.
NEWER_CHECK_OPTIONS = ("--broker", "--allow-unchecked", "--consumer-timeout", "--worker-time-limit", "--include", "--pool")
#: The beginnings of the options of `round-trip` that older releases lack, newest first.
NEWER_ROUND_TRIP_OPTIONS = (("--answer",), ("--compare=", "--watch="))


def lacks_option(status: int, error: str) -> bool:
    """Return whether a command's exit status and standard error mean that the release does not know an option."""
    return status == 2 and "No such option" in error


def oldest_check(command: list[str]) -> list[str]:
    """Return a check without the options that older releases lack."""
    # An older release cannot run the gevent pool, so its check must keep failing.
    return [word for word in command if word.partition("=")[0] not in NEWER_CHECK_OPTIONS or word == "--pool=gevent"]


def round_trip_answer(answer: Any, error: str) -> dict[str, Any]:
    """Return the answer of `round-trip` in today's format, given the command's standard error."""
    if isinstance(answer, dict):
        return answer
    # Up to 0.7.0, only the error message names the workers, and the answer is the list of broken tasks.
    silent = "".join(re.findall("No reply from (.+)", error)[-1:])
    return {"silent": silent.split(", "), "broken": answer or []}
