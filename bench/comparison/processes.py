"""Reads the CPU time and memory of a worker's processes from /proc, and stops them."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path


def _stat(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat from the state on, or none if the process has exited."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return []


def session(leader: int) -> list[int]:
    """Return the live processes of a session. A process group would miss RQ's children, which start their own."""
    stats = {int(name): _stat(int(name)) for name in os.listdir("/proc") if name.isdigit()}
    return [pid for pid, fields in stats.items() if fields and int(fields[3]) == leader and fields[0] != "Z"]


def cpu_seconds(pids: Iterable[int], exited_children: bool = False) -> float:
    """Return the user and system time of processes."""
    return sum(int(ticks) for pid in pids for ticks in _stat(pid)[11 : 15 if exited_children else 13]) / os.sysconf("SC_CLK_TCK")


def pss_mib(pids: Iterable[int]) -> float:
    """Return the proportional set size of processes, which divides each shared page among its users."""
    kib = 0
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):
            kib += sum(map(int, re.findall(r"(?m)^Pss:\s+(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())))
    return kib / 1024


def kill_session(leader: int) -> None:
    """Kill all processes of a session, including those that are forked meanwhile."""
    while pids := session(leader):
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
