"""Kills the subprocesses of a prefork task that is killed, so that they do not run beside its redelivery.

A pool process tags itself before each task, and its descendants inherit the tag. The tag is the soft value of RLIMIT_LOCKS, which Linux
no longer enforces (getrlimit(2)). Unlike the process tree, it survives the death of a parent. Unlike an environment variable, it survives
`env={}`. A process group would not tell this task's processes from an earlier task's, and would cut them off from the worker's terminal
and from signals to the worker's group.
"""

from __future__ import annotations

import logging
import os
import resource
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from billiard import pool
from celery import Celery
from celery.concurrency import asynpool

from celery_platform._compat import extensions
from celery_platform._core import patching
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.deliveries")

#: Python's `resource` module has no name for it.
RLIMIT_LOCKS = 10
#: Seconds for which a terminated task may clean up. Its cleanup may wait for a subprocess, as `with Popen(...)` does.
TERMINATE_GRACE = 2
#: The most searches for processes, which may fork while they are being killed.
MAX_SEARCHES = 10


def install(app: Celery, settings: Settings) -> None:
    """Extend the prefork pools of this process.

    Raises:
        UnsupportedVersion: if Celery lacks a method that is overridden here.
    """
    patching.require(asynpool.AsynPool, "on_job_process_down", "terminate_job", "TimeoutHandler")
    patching.require(pool.TimeoutHandler, "on_hard_timeout")
    if sys.platform == "linux":
        extensions.add("process_pool", _KillingPool)


def _tag(pid: int, job: int) -> int:
    # A process ID has at most 22 bits.
    return pid << 40 | job % (1 << 40)


def tag_process(job: int) -> None:
    """Tag the processes that this pool process starts from now on. It does nothing if the service has a hard limit on locks."""
    if sys.platform == "linux":
        with suppress(OSError, ValueError):
            # The sandbox allows prlimit64, but not setrlimit.
            resource.prlimit(0, RLIMIT_LOCKS, (_tag(os.getpid(), job), resource.RLIM_INFINITY))


def _kill_subprocesses(pid: int, job: int) -> None:
    """Kill the processes that a pool process has started for a job, except those in a session of their own."""
    # The application may have made the pool process a session leader.
    tag, sessions, killed = _tag(pid, job), {os.getsid(0), pid}, set[int]()
    for _ in range(MAX_SEARCHES):
        before = len(killed)
        for candidate in {int(name) for name in os.listdir("/proc") if name.isdigit()} - killed - {pid}:
            # The process may have ended, or belong to another user.
            with suppress(OSError):
                if os.getsid(candidate) in sessions and resource.prlimit(candidate, RLIMIT_LOCKS)[0] == tag:
                    os.kill(candidate, signal.SIGKILL)
                    killed.add(candidate)
        if len(killed) == before:
            break
    if killed:
        logger.info("Killed %d subprocesses of the task in process %d", len(killed), pid)


class _TimeoutHandler(pool.TimeoutHandler):
    def on_hard_timeout(self, job: pool.ApplyResult) -> None:
        is_running = not job.ready()
        try:
            super().on_hard_timeout(job)
        finally:
            # After the task's process, which could otherwise react by starting another.
            if is_running and job._worker_pid:
                _kill_subprocesses(job._worker_pid, job._job)


class _KillingPool(asynpool.AsynPool):
    TimeoutHandler = _TimeoutHandler
    _call_later: Callable[..., object] | None = None

    def register_with_event_loop(self, hub: Any) -> None:
        super().register_with_event_loop(hub)
        self._call_later = hub.call_later

    def on_job_process_down(self, job: pool.ApplyResult, pid_gone: int) -> None:
        # Before the worker learns of the loss, and requeues the task.
        if not job.ready():
            _kill_subprocesses(pid_gone, job._job)
        super().on_job_process_down(job, pid_gone)

    def terminate_job(self, pid: int, sig: int | None = None) -> None:
        super().terminate_job(pid, sig)
        # A task may survive another signal, such as the soft time limit's SIGUSR1.
        if self._call_later and sig in (None, signal.SIGTERM):
            for job in [job for job in self._cache.values() if job._worker_pid == pid and not job.ready()]:
                self._call_later(TERMINATE_GRACE, _kill_subprocesses, pid, job._job)
