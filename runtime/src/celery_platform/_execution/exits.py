"""Turns SystemExit, MemoryError and similar exceptions of a task into ordinary failures."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from billiard.common import _should_have_exited
from billiard.einfo import ExceptionInfo, ExceptionWithTraceback
from celery import Celery, Task, signals
from celery.exceptions import WorkerShutdown, WorkerTerminate
from celery.worker.request import Request

from celery_platform._compat import extensions, tracer
from celery_platform.exceptions import TaskExited
from celery_platform.settings import Settings

#: Packages of pools that end a task by an exception of their own, at a time limit or when it is revoked.
GREEN_PACKAGES = frozenset({"gevent", "eventlet", "greenlet"})


def install(app: Celery, settings: Settings) -> None:
    """Apply `fail_on_exit` when a worker starts: all tasks are registered by then, and the pool has not started."""
    signals.worker_init.connect(lambda **_: fail_on_exit(app), weak=False)


def fail_on_exit(app: Celery) -> None:
    """Let a task that ends by SystemExit, or another exception that is no Exception, be one that failed.

    Celery lets these pass (celery/app/trace.py, trace_task). With prefork the child ends, and the task is run again as one
    whose process was lost. In a thread nothing tells the worker, which waits for ever with one slot less. Solo takes it for
    an error of its own (celery/concurrency/base.py, apply_target, and Request.on_success). Whoever reads such a result would
    exit as well, so it is stored as a TaskExited. Can go when Celery makes a failure of it in each pool.
    """
    for task in app.tasks.values():
        tracer.wrap(task, _failing_on_exit)


def _failing_on_exit(_: Task, run: Callable[..., Any]) -> Callable[..., Any]:
    def run_and_fail_on_exit(*args: Any, **kwargs: Any) -> Any:
        try:
            return run(*args, **kwargs)
        except (Exception, WorkerShutdown, WorkerTerminate):
            raise
        except BaseException as error:
            # Raised by the signal that ends this process, as for a task that is revoked.
            if _should_have_exited[0] or any(kind.__module__.partition(".")[0] in GREEN_PACKAGES for kind in type(error).__mro__):
                raise
            raise TaskExited(f"The task raised {error!r}") from error

    return run_and_fail_on_exit


def fail_on_memory_error() -> None:
    """Let a task that ends by MemoryError, as numpy and pandas raise it, be one that failed.

    Celery (celery/worker/request.py, on_failure) raises it again in the worker's main process, which ends by it, or in the
    pool's thread, whose slot is lost. Can go when it does not.
    """
    extensions.add("request", _MemoryErrorRequest)


class _MemoryErrorRequest(Request):
    def on_failure(self, exc_info: ExceptionInfo, *args: Any, **kwargs: Any) -> Any:
        error = exc_info.exception
        error = error.exc if isinstance(error, ExceptionWithTraceback) else error
        if isinstance(error, MemoryError):
            # The result backend already has the MemoryError.
            exc_info.exception = TaskExited(f"The task raised {error!r}")
        return super().on_failure(exc_info, *args, **kwargs)
