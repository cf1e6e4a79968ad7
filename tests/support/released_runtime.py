"""The runtime package of a released commit."""

from __future__ import annotations

import subprocess
from pathlib import Path

from support import REPOSITORY
from support.targets import require


def released_runtime(folder: Path, commit: str = "ce70bec") -> Path:
    """Extract a commit's runtime package into a directory, and return the entry for PYTHONPATH."""
    require("history")
    archive = subprocess.run(["git", "archive", commit, "runtime/src"], cwd=REPOSITORY, check=True, capture_output=True).stdout
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    return folder / "runtime/src"
