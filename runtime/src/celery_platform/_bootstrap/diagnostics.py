"""DOCSTRING."""

from __future__ import annotations

import importlib.util
import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path

from celery_platform._core import sd_notify
from celery_platform._core.masking import masker
from celery_platform.exceptions import BadApplication, BadSettings
from celery_platform.settings import load_settings

#: Folders of installed packages: code there is not the application's, unless the application is such a package.
PACKAGE_DIRECTORIES = frozenset({"site-packages", "dist-packages"})

#: Extras of this package, by the modules that they install.
EXTRAS = {"cryptography": "encryption", "redbeat": "beat"}


@contextmanager
def exit_on_error() -> Iterator[None]:
    """End this process with an explanation if the block fails: with 78 (EX_CONFIG) on bad settings, else with 1.

    The journal of a service gets the traceback, too. What the application prints or logs to stdout goes to stderr: the other is for the
    answers of our commands, which programs read.
    """
    try:
        with redirect_stdout(sys.stderr):
            yield
    except BadSettings as error:
        print(error, file=sys.stderr)
        sys.exit(os.EX_CONFIG)
    except (Exception, SystemExit) as error:
        if sd_notify.stderr_is_journal():
            print(mask_secrets(traceback.format_exc()), file=sys.stderr)
        print(describe_error(error), file=sys.stderr)
        sys.exit(1)


def describe_error(error: BaseException) -> str:
    """Return type, message and place of an exception, and of the one that it began with."""
    first = error
    while earlier := first.__cause__ or (None if first.__suppress_context__ else first.__context__):
        first = earlier
    # Celery raises some anew, as another type.
    lines = [_describe(error)] if str(error) != str(first) or error is first else []
    if first is not error:
        lines.append(f"caused by {_describe(first)}" if lines else _describe(first))
    return mask_secrets("\n  ".join(lines))


def mask_secrets(text: str) -> str:
    """Return a text without secrets; as it is where the settings are bad, from which they are known."""
    try:
        return masker(load_settings())(text)
    except BadSettings:
        return text


def _describe(error: BaseException) -> str:
    if isinstance(error, BadApplication):
        return str(error)
    if isinstance(error, ModuleNotFoundError) and (extra := EXTRAS.get(error.name or "")):
        return f"{error}; install celery-platform[{extra}]"
    kind = type(error)
    name = kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"
    return f"{name}: {error}{_location(error)}"


def _location(error: BaseException) -> str:
    """Return file and line of the innermost frame in the application, or else of the innermost of all."""
    if isinstance(error, SyntaxError) and error.filename:
        return f", at {error.filename}:{error.lineno}"
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if not frame.filename.startswith("<")]
    inside = [frame for frame in frames if _is_application_file(Path(frame.filename))]
    return f", at {(inside or frames)[-1].filename}:{(inside or frames)[-1].lineno}" if frames else ""


def _is_application_file(file: Path) -> bool:
    if file.is_relative_to(Path.cwd()) and not PACKAGE_DIRECTORIES & set(file.parts):
        return True
    # An application can be an installed package.
    package = os.environ.get("CELERY_PLATFORM_APPLICATION", "").partition(":")[0].partition(".")[0]
    spec = importlib.util.find_spec(package) if package else None
    own = (spec.submodule_search_locations or [spec.origin or ""]) if spec else []
    return any(file.is_relative_to(path) for path in own if path)
