"""Turns SystemExit, MemoryError and similar exceptions of a task into ordinary failures."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from billiard.common import _should_have_exited
from billiard.einfo import ExceptionInfo
from celery import Celery, Task, signals
from celery.exceptions import WorkerShutdown, WorkerTerminate
from celery.worker.request import Request

from celery_platform._compat import extensions, tracer
from celery_platform._core import task_signals
from celery_platform._core.outcomes import exception_of
from celery_platform.exceptions import TaskExited

#: Packages whose pools stop a task with their own exception, at a time limit or when it is revoked.
GREEN_PACKAGES = frozenset({"gevent", "eventlet", "greenlet"})


def install(app: Celery) -> None:
    """Apply `fail_on_exit` when a worker starts: all tasks are registered by then, and the pool has not started."""
    signals.worker_init.connect(lambda **_: fail_on_exit(app), weak=False)
    extensions.add("request", _MemoryErrorRequest)


def fail_on_exit(app: Celery) -> None:
    """Make a task fail normally if it raises SystemExit or another exception that does not derive from Exception.

    Celery lets these propagate (celery/app/trace.py, trace_task). With prefork, the pool process exits and the task runs again as if its
    process had been lost. With threads, the worker is never notified and loses the slot. The solo pool treats it as an internal error
    (celery/concurrency/base.py, apply_target, and Request.on_success). A client that read such a result would exit too, so TaskExited is
    stored instead. Can be removed when Celery reports a failure in every pool.
    """
    for task in app.tasks.values():
        tracer.wrap(task, _failing_on_exit)


def _failing_on_exit(_: Task, run: Callable[..., Any]) -> Callable[..., Any]:
    def run_and_fail_on_exit(*args: Any, **kwargs: Any) -> Any:
        try:
            # Celery only logs the exceptions of `task_prerun` receivers, one of which stores the STARTED state.
            task_signals.raise_recorded()
            return run(*args, **kwargs)
        except (Exception, WorkerShutdown, WorkerTerminate):
            raise
        except BaseException as error:
            # Raised by the signal that terminates this process, or by a green pool, for example to stop a revoked task.
            if _should_have_exited[0] or any(kind.__module__.partition(".")[0] in GREEN_PACKAGES for kind in type(error).__mro__):
                raise
            raise TaskExited(f"The task raised {error!r}") from error
        finally:
            task_signals.set_recording(False)

    return run_and_fail_on_exit


class _MemoryErrorRequest(Request):
    """Makes a task fail normally if it raises MemoryError, as numpy and pandas do.

    Celery re-raises it (celery/worker/request.py, on_failure). That ends the worker's main process, or the pool's thread, whose slot is
    then lost. Can be removed when Celery no longer re-raises it.
    """

    def on_failure(self, exc_info: ExceptionInfo, *args: Any, **kwargs: Any) -> Any:
        error = exception_of(exc_info)
        if isinstance(error, MemoryError):
            # The result backend already has the MemoryError.
            exc_info.exception = TaskExited(f"The task raised {error!r}")
        return super().on_failure(exc_info, *args, **kwargs)
