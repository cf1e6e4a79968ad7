"""Runs `celery-stack console` against a deployed inventory."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support import REPOSITORY


@contextmanager
def console(inventory: Path, *options: str) -> Iterator[str]:
    """Yield the console's URL without its final slash."""
    command = [sys.executable, "scripts/celery_stack.py", "-i", str(inventory), "console", "--no-browser", *options]
    with subprocess.Popen(command, cwd=REPOSITORY, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
        try:
            line = process.stdout.readline()
            assert "http://127.0.0.1:" in line, "The console did not start."
            yield line.split()[-1].rstrip("/")
        finally:
            process.terminate()
