"""Time limits of a worker, for all that it runs and whoever sent it."""

from __future__ import annotations

import functools
import os
import signal
from collections.abc import Callable
from typing import Any

from billiard.pool import SIG_SOFT_TIMEOUT, soft_timeout_sighandler
from celery import Celery, bootsteps, signals
from celery.concurrency.asynpool import AsynPool, Worker

from celery_platform import early_binding
from celery_platform.settings import Settings

#: Seconds between two looks for the end of a process, and looks: until Celery itself looks, every 5 s (AsynPool.timers).
LOOK_INTERVAL, LOOKS = 0.1, 50


def install(app: Celery, settings: Settings) -> None:
    """Give workers the settings' limits, where their command line names none.

    As Celery's own settings, they would go into every message that this application sends, and there they win over the
    limits of the worker that runs the task.
    """

    def set_limits(sender: Any, **_: Any) -> None:
        sender.limits = Limits(app, settings, sender.soft_time_limit, sender.time_limit)
        sender.soft_time_limit, sender.time_limit = sender.limits.resolve(None, None, None)

    # Before the worker makes its pool, which is what enforces them.
    signals.worker_init.connect(set_limits, weak=False)
    signals.celeryd_init.connect(lambda **_: see_ends_first(), weak=False)
    signals.celeryd_init.connect(lambda **_: interrupt_only_tasks(), weak=False)
    app.steps["worker"].add(HardLimits)


def denied_signals() -> list[str]:
    """Return the names of the signals that time limits need and that this process may not send to its own child."""
    return [signal.Signals(number).name for number in (SIG_SOFT_TIMEOUT, signal.SIGTERM, signal.SIGKILL) if not _can_signal_child(number)]


def _can_signal_child(number: int) -> bool:
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            # If no signal arrives, the child ends when the parent closes the pipe.
            os.close(writer)
            os.read(reader, 1)
        finally:
            os._exit(0)
    try:
        os.kill(child, number)
    except PermissionError:
        return False
    finally:
        os.close(reader)
        os.close(writer)
        os.waitpid(child, 0)
    return True


class Limits:
    """Chooses the time limits of each task, in seconds.

    The order is the task or its call, the worker's command line, the inventory, the application, and the default. A default never
    undercuts a limit that the task or the application has chosen.
    """

    def __init__(self, app: Celery, settings: Settings, soft: float | None, hard: float | None) -> None:
        self.app, self.settings = app, settings
        #: The limits that someone has chosen for this worker. None means no limit; an absent name has the default.
        self.chosen: dict[str, float | None] = {}
        for name, of_worker in (("soft_time_limit", soft), ("time_limit", hard)):
            if of_worker or name in settings.given:
                self.chosen[name] = of_worker or getattr(settings, name)
            elif f"task_{name}" in settings.own:
                self.chosen[name] = settings.own[f"task_{name}"] or None

    def _of_task(self, task: Any, name: str, limit: float | None) -> float | None:
        # Senders copy the application's setting into each message, but the worker's own limit must win over that.
        is_copy = limit == self.settings.own.get(f"task_{name}") and not (task and early_binding.has_own(task, name))
        return None if is_copy else limit

    def resolve(self, task_name: str | None, soft: float | None, hard: float | None) -> tuple[float | None, float | None]:
        """Return the soft and the hard limit for a task, given those of its message. None means no limit."""
        task = self.app.tasks.get(task_name)
        own_soft, own_hard = self._of_task(task, "soft_time_limit", soft), self._of_task(task, "time_limit", hard)
        # Code that sets only a hard limit does not expect SoftTimeLimitExceeded.
        hard_alone = own_hard or "task_time_limit" in self.settings.own
        soft = own_soft or self.chosen.get("soft_time_limit", None if hard_alone else self.settings.soft_time_limit)
        hard = own_hard or self.chosen.get("time_limit", self.settings.time_limit)
        if soft and hard and soft >= hard and not own_hard and "time_limit" not in self.chosen:
            hard = soft * Settings.time_limit / Settings.soft_time_limit
        # Celery starts the hard limit's timer only when the soft limit has passed (on_timeout_set in celery/concurrency/asynpool.py).
        return None if soft and hard and (soft > hard or (soft == hard and not own_soft)) else soft, hard


class HardLimits(bootsteps.Step):  # type: ignore[misc]
    """Gives the pool the limits that `Limits` chooses for each task."""

    requires = ("celery.worker.components:Pool",)

    def create(self, worker: Any) -> None:
        """Come between the worker and its pool."""
        apply_async = worker.pool.apply_async

        @functools.wraps(apply_async)
        def apply_within_limits(*args: Any, timeout: float | None = None, soft_timeout: float | None = None, **options: Any) -> Any:
            request = getattr(options.get("accept_callback"), "__self__", None)
            soft, hard = worker.limits.resolve(getattr(request, "type", None), soft_timeout, timeout)
            result = apply_async(*args, timeout=hard, soft_timeout=soft, **options)
            # billiard replaces None with the pool's limit. It reads the value again when a process accepts the task.
            if soft is None and hasattr(result, "_soft_timeout"):
                result._soft_timeout = None
            return result

        worker.pool.apply_async = apply_within_limits


def see_ends_first() -> None:
    """Let a task whose process is gone, or that is done, not be taken for one that ran into its time limit.

    Both are defects of celery/concurrency/asynpool.py (5.7.0):
    - A process that ends closes its pipes before it can be waited for. The worker looks once, when they are closed
      (_event_process_exit), and if that is too early not until 5 s later. Can go when it looks again.
    - The loop calls the timers that are due before it reads what processes sent. After a worker was kept busy, or stood
      still, for so long, tasks that were done by then are killed. Can go when it reads first.
    """
    AsynPool._event_process_exit = _look_again(AsynPool._event_process_exit)
    AsynPool._on_soft_timeout = _after_reading(AsynPool._on_soft_timeout)
    AsynPool._on_hard_timeout = _after_reading(AsynPool._on_hard_timeout)


def _look_again(process_exit: Callable[..., None]) -> Callable[..., None]:
    def look(pool: Any, hub: Any, process: Any, looks: int) -> None:
        if process in pool._pool:
            pool.maintain_pool()
            if looks:
                hub.call_later(LOOK_INTERVAL, look, pool, hub, process, looks - 1)

    @functools.wraps(process_exit)
    def process_exit_surely(pool: Any, hub: Any, process: Any) -> None:
        process_exit(pool, hub, process)
        look(pool, hub, process, LOOKS)

    return process_exit_surely


def _after_reading(on_timeout: Callable[..., None]) -> Callable[..., None]:
    def decide(pool: Any, job: int, *arguments: Any) -> None:
        pool.maintain_pool()
        on_timeout(pool, job, *arguments)

    @functools.wraps(on_timeout)
    def after_reading(pool: Any, job: int, *arguments: Any) -> None:
        # The loop calls it after it has read once. (get_event_loop() returns None once the broker was lost: Hub.close() forgets it.)
        pool._result_handler._hub.call_soon(decide, pool, job, *arguments)

    return after_reading


def interrupt_only_tasks() -> None:
    """Let the soft time limit interrupt a task, and not the process that tells the worker of its end.

    Such a process would leave half of what it tells, if that is an error with a text of more than 16 KiB. Its worker then takes what
    follows for the other half: it ends, or waits for ever (workloop in billiard/pool.py, 4.3). Can go when the signal is ignored there.
    """
    Worker._make_child_methods = _interrupting_only_tasks(Worker._make_child_methods)


def _interrupting_only_tasks(make_child_methods: Callable[[Any], None]) -> Callable[[Any], None]:
    @functools.wraps(make_child_methods)
    def make(process: Any) -> None:
        make_child_methods(process)
        wait_for_job = process.wait_for_job

        def wait_for_interruptible_job() -> Any:
            told = wait_for_job()
            if not told:
                return told
            kind, (job, number, *task) = told
            return kind, (job, number, _run_interruptibly, task, {})

        process.wait_for_job = wait_for_interruptible_job

    return make


def _run_interruptibly(run: Callable[..., Any], args: Any, kwargs: Any) -> Any:
    signal.signal(SIG_SOFT_TIMEOUT, soft_timeout_sighandler)
    try:
        return run(*args, **kwargs)
    finally:
        signal.signal(SIG_SOFT_TIMEOUT, signal.SIG_IGN)
