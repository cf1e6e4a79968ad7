"""Remove the hash by which version 0.10.0 recognised a machine. It cannot be compared with the separate records that replace it."""

from __future__ import annotations

from pathlib import Path


def remove_machine_hash() -> None:
    """Delete the file. Raises OSError."""
    Path("/var/lib/celery-platform-machine/identity").unlink(missing_ok=True)
