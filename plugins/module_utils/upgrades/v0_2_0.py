"""Remove the drop-ins of version 0.2.0, which applied to a prefix of unit names, and so to unrelated units too.

Each unit must have its own drop-in first, or it would run as root. `top` is the application's directory.
"""

from __future__ import annotations

import os

from ..host import drop_ins
from ..host.systemd_units import Systemd


def launcher_is_replaced(top: str) -> bool:
    """Return whether a deploy has replaced celery-exec of version 0.2.0, which needs the shared drop-ins."""
    return os.path.islink(drop_ins.path_of(f"celery-{os.path.basename(top)}-exec@"))


def remove_shared_drop_ins(systemd: Systemd, top: str) -> None:
    """Remove the application's drop-ins for name prefixes. Raises OSError if a file cannot be removed."""
    application = os.path.basename(top)
    drop_ins.remove(systemd, top, f"celery-{application}-", f"celery-{application}-next-")
