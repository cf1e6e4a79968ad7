"""Close the environment files of version 0.9.0, which every user could read. `top` is the application's directory."""

from __future__ import annotations

from pathlib import Path


def close_environment_files(top: str, current: str) -> None:
    """Make `celery.env` private in the revisions that are kept for a rollback. Raises OSError.

    The revision `current` is left alone, because a changed mode would restart its services.
    """
    for file in Path(top).glob("revisions/*/celery.env"):
        if file.parent.name != current:
            file.chmod(0o600)
