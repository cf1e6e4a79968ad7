"""Recognises the errors of Python packages that cannot load a library of the system."""

from __future__ import annotations

import re

#: The messages of the dynamic linker, and of packages that search for a library, such as WeasyPrint, python-magic and GeoDjango.
ERROR = re.compile(
    r"(?i)cannot open shared object file|no library called|library not (found|loaded)"
    r"|(cannot|could not|unable to|failed to) (load|find) (the )?([\w.-]+ ){0,2}(library|libmagic)\b"
)


def library_advice(output: str) -> list[str]:
    """Return a line of advice if a host's output shows that a library is missing, and otherwise no line."""
    advice = "A system library is missing on this host. Add its Debian package to celery_app_packages, and deploy again."
    return [advice] if ERROR.search(output) else []
