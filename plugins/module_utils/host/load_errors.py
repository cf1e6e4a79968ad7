"""Recognises the errors of Python packages that do not load on a host, for lack of a library or because of the sandbox."""

from __future__ import annotations

import re

#: The messages of the dynamic linker, and of packages that search for a library, such as WeasyPrint, python-magic and GeoDjango.
MISSING_LIBRARY = re.compile(
    r"(?i)cannot open shared object file|no library called|library not (found|loaded)"
    r"|(cannot|could not|unable to|failed to) (load|find) (the )?([\w.-]+ ){0,2}(library|libmagic)\b"
)
#: The messages of numba, cffi and torch under MemoryDenyWriteExecute=.
EXECUTABLE_MEMORY = re.compile(r"(?i)cannot allocate (executable|write\+execute) memory|could not create a primitive")
ALLOW_JIT = "The application compiles code at run time, which the sandbox forbids. Add jit to celery_app_sandbox_allow"


def load_advice(output: str) -> list[str]:
    """Return a line of advice for each of these errors in a host's output."""
    advice = {
        MISSING_LIBRARY: "A system library is missing on this host. Add its Debian package to celery_app_packages",
        EXECUTABLE_MEMORY: ALLOW_JIT,
    }
    return [f"{text}, and deploy again." for error, text in advice.items() if error.search(output)]
