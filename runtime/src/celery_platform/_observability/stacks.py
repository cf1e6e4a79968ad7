"""Logs where a task stands when it hits a time limit, before it is told or killed.

That applies to prefork. With gevent, the stack comes from the exception that stopped the task. Celery enforces no time limit with
threads and solo.
"""

from __future__ import annotations

import faulthandler
import logging
import os
import re
import select
import signal
import sys
import time
import traceback
from pathlib import Path
from typing import Any

from celery import Celery, signals
from celery.app.task import Context
from celery.worker.request import Request

from celery_platform._compat import extensions
from celery_platform._core import monkey
from celery_platform._observability.logs.records import task_fields
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.stacks")


#: No part of Python, billiard or Celery uses this signal, and billiard does not reset it in a new child.
STACK_SIGNAL = signal.SIGRTMIN
#: What the worker itself adds to each stack, below the task.
WORKER_FRAMES = re.compile(r'\n  File "[^"]*/celery/app/trace\.py", .*?(?=\n\n|\Z)', re.DOTALL)
#: Seconds to wait for the first line of a stack, for any next one, and for all of them: the main process does nothing
#: else meanwhile, and a process in uninterruptible sleep never answers.
FIRST_LINE_TIMEOUT, NEXT_LINE_TIMEOUT, TOTAL_TIMEOUT = 0.5, 0.05, 1.0


class Stacks:
    """Asks a child of the pool where it stands, also one that is stuck in C code: faulthandler answers, not Python."""

    def __init__(self) -> None:
        # Children inherit the pipe. One that finds it full leaves out the rest, it does not wait for a reader.
        self._reader, self._writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)

    def register(self, **_: object) -> None:
        """Make this process answer."""
        faulthandler.register(STACK_SIGNAL, file=self._writer, all_threads=True)

    def dump(self, pid: int) -> str:
        """Return the stacks of all threads of a process, or an empty text where it does not answer."""
        # The signal would end a process that does not catch it.
        caught = re.search(r"^SigCgt:\s*([0-9a-f]+)$", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
        if not caught or not int(caught[1], 16) >> (STACK_SIGNAL - 1) & 1:
            return ""
        poll = select.poll()
        poll.register(self._reader, select.POLLIN)
        while poll.poll(0):
            os.read(self._reader, 65536)
        os.kill(pid, STACK_SIGNAL)
        stack, end, patience = b"", time.monotonic() + TOTAL_TIMEOUT, FIRST_LINE_TIMEOUT
        while time.monotonic() < end and poll.poll(patience * 1000):
            stack += os.read(self._reader, 65536)
            patience = NEXT_LINE_TIMEOUT
        return WORKER_FRAMES.sub("", stack.decode(errors="replace").strip())


def _stack_of_timeout() -> str:
    """Return the frames of a task that gevent's Timeout has just stopped, or an empty text in other pools."""
    if monkey.patched_by() != "gevent" or (error := sys.exception()) is None:
        return ""
    frames = traceback.extract_tb(error.__traceback__)
    start = max((index + 1 for index, frame in enumerate(frames) if frame.filename.endswith("/celery/app/trace.py")), default=0)
    return "".join(traceback.format_list(frames[start:])).rstrip()


def install(app: Celery, settings: Settings) -> None:
    """Let the workers of an application do so."""
    signals.celeryd_init.connect(log_stacks, weak=False)


def log_stacks(**_: object) -> None:
    """Let this worker log the stacks of a task at its time limits.

    Celery sends no signal then; billiard calls this method of the request in the main process, for both limits.
    """
    stacks = Stacks()
    signals.worker_process_init.connect(stacks.register, weak=False)
    _StackLoggingRequest.stacks = stacks
    extensions.add("request", _StackLoggingRequest)


class _StackLoggingRequest(Request):
    stacks: Stacks

    def on_timeout(self, soft: bool, timeout: float) -> Any:
        try:
            logger.log(
                logging.WARNING if soft else logging.ERROR,
                "%s time limit exceeded by %s[%s]. Current stack:\n%s",
                "Soft" if soft else "Hard",
                self.name,
                self.id,
                _stack_of_timeout() or self.stacks.dump(self.worker_pid) or "(the process did not respond)",
                extra=task_fields(self.name, Context(self.request_dict)),
            )
        except Exception:
            logger.exception("Cannot get the stack of task %s[%s]", self.name, self.id)
        return super().on_timeout(soft, timeout)
