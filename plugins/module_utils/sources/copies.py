"""Prepare the archive that a deployed host has kept for the build on a new host."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

from ..builds import kept_archive
from .archive import REQUIRED_PYTHON
from .packing import PackedRelease, PackingError, Request, Warn, current_requirements


def prepare_copy(archive: Path, release_id: str, request: Request, warn: Warn) -> PackedRelease:
    """Put the current logins into a copied archive. The source is read only if the release needs a login.

    Raises:
        PackingError: if the archive is damaged, or a login is unknown.
    """
    try:
        files = kept_archive.read(archive, REQUIRED_PYTHON, "release.json")
        required_python = json.loads(files[REQUIRED_PYTHON])
        packages = json.loads(files["release.json"]).get("build_packages", [])
        if kept_archive.lacks_logins(archive):
            kept_archive.restore_logins(archive, current_requirements(request, warn))
    except kept_archive.MissingLogin as error:
        raise PackingError(
            f"The running release {release_id} needs a login for {error}, and hosts keep no logins. The requirements in celery_app_source "
            "no longer have one. Point celery_app_source to a version that has it, or deploy without --keep-release."
        ) from None
    except (OSError, EOFError, KeyError, ValueError, tarfile.TarError) as error:
        raise PackingError(f"Cannot read the copy of the running release {release_id}: {error!r}") from error
    return PackedRelease(
        id=release_id, commit="", archive=str(archive), unpinned=[], required_python=required_python, build_packages=packages
    )
