"""Runs `celery-platform` in forks of a process that has imported it. The imports take most of a command's time."""

from __future__ import annotations

import gc
import importlib
import json
import os
import runpy
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

MODULE, PYTHON, RUNTIME = "celery_platform.cli", sys.executable, Path(__file__).parents[2] / "runtime/src"
#: A server runs one command at a time, and exits when the tests' process closes its input.
_idle: list[subprocess.Popen[str]] = []


def can_run(folder: Path, environment: dict[str, str]) -> bool:
    """Return whether a new Python process would import the same code."""
    return (sys.executable, environment["PYTHONPATH"]) == (PYTHON, f"{folder}:{RUNTIME}") and not (folder / "sitecustomize.py").exists()


def run(
    arguments: tuple[str, ...], folder: Path, environment: dict[str, str], input: str | None = None, timeout: int = 0
) -> subprocess.CompletedProcess[str]:
    """Run a command. SIGALRM ends it after `timeout` seconds."""
    try:
        server = _idle.pop()
    except IndexError:
        variables = os.environ | {"PYTHONPATH": str(RUNTIME)}
        server = subprocess.Popen([PYTHON, "-Pu", __file__], env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with tempfile.TemporaryDirectory() as streams:
        Path(streams, "0").write_text(input or "")
        print(json.dumps([arguments, folder, environment, streams, timeout], default=str), file=server.stdin, flush=True)
        status = int(server.stdout.readline())
        _idle.append(server)
        return subprocess.CompletedProcess(arguments, status, Path(streams, "1").read_text(), Path(streams, "2").read_text())


def _become(arguments: list[str], folder: str, environment: dict[str, str], streams: str, timeout: int) -> None:
    for number in range(3):
        os.dup2(os.open(f"{streams}/{number}", os.O_RDWR | os.O_CREAT), number)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    time.tzset()
    signal.alarm(timeout)
    sys.path[:0], sys.argv[1:] = [folder], arguments
    runpy.run_module(MODULE, run_name="__main__", alter_sys=True)
    sys.exit()


if __name__ == "__main__":
    for name in (MODULE, "celery_platform._bootstrap.worker"):
        importlib.import_module(name)
    gc.freeze()
    while request := sys.stdin.readline():
        if not (child := os.fork()):
            _become(*json.loads(request))
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
