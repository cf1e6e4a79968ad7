"""Packs the Python that runs the tests as an archive for `celery_app_python_download`.

    python -m support.python_archive DIRECTORY

This writes the archive there, installs it for uv in `DIRECTORY/python`, and prints the value of the setting. If this Python cannot be
moved, the value is empty, which selects uv's download.
"""

from __future__ import annotations

import hashlib
import json
import platform
import re
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import moved_python
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.python_download import PythonSource

VERSION = f"3.{sys.version_info.minor}"
NAME = f"python{VERSION}"
OMITTED = shutil.ignore_patterns("__pycache__", "site-packages", "test", "idlelib", "*.a")


def copy(target: Path, zones: str = moved_python.SYSTEM_ZONES) -> Path:
    """Copy this Python to a new directory, with `zones` as its time zone path. Skips the test if the copy does not work."""
    origin = Path(sys.base_prefix)
    shutil.copytree(origin / "lib" / NAME, target / "lib" / NAME, ignore=OMITTED)
    for file in (origin / "bin" / NAME, *origin.glob("lib/*.so*")):
        (target / file.parent.name).mkdir(exist_ok=True)
        shutil.copy(file, target / file.parent.name, follow_symlinks=False)
    for file in target.glob(f"lib/{NAME}/_sysconfigdata_*.py"):
        file.write_text(re.sub(r"""(["']TZPATH["']): (\s*["'][^"']*["'])+""", rf"\1: '{zones}'", file.read_text()))
    try:
        moved_python.check(target.resolve(), VERSION, "", moved_python.VARIABLES)
    except moved_python.UnusablePython as error:
        pytest.skip(f"needs a Python that can be moved, but {error}")
    return target


def pack(directory: Path) -> dict[str, str]:
    """Pack a Python into `python.tar.gz` beside its directory, and return the value of `celery_app_python_download`."""
    archive = directory.with_name("python.tar.gz")
    with tarfile.open(archive, "w:gz", compresslevel=0) as tar:
        tar.add(directory, "python")
    return {"archive": str(archive), "sha256": hashlib.sha256(archive.read_bytes()).hexdigest()}


def main(directory: Path) -> dict[str, str]:
    """Return the value of the setting."""
    with tempfile.TemporaryDirectory(dir=directory) as work:
        try:
            download = pack(copy(Path(work, "python")))
        except pytest.skip.Exception:
            return {}
        download["archive"] = str(shutil.move(download["archive"], directory))
    PythonSource(**download).unpack(VERSION, platform.machine(), directory)
    return download


if __name__ == "__main__":
    print(json.dumps(main(Path(sys.argv[1]))))
