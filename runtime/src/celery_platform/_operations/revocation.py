"""Keeps a task from running, wherever it is (`celery-platform revoke`)."""

from __future__ import annotations

import time
from collections.abc import Sequence

from celery import Celery

from celery_platform._brokers import writes
from celery_platform._brokers.errors import BROKER_ERRORS, OutcomeUnknown
from celery_platform._brokers.redis import changes, search
from celery_platform._control.scheduled_tasks import ScheduledTasks
from celery_platform._operations import task_lookup
from celery_platform._operations.task_lookup import DEAD, FINISHED, PERHAPS_REPLAYED, RUNNING, UNKNOWN, Fields
from celery_platform.exceptions import PlatformError

#: Seconds to wait for workers to confirm a revoke, and for a terminated task to end.
REPLY_TIMEOUT, STOP_TIMEOUT = 3, 10


class NotRevoked(PlatformError):
    """A task may still run."""


def validate(task: Fields, terminate: bool) -> None:
    """Raise NotRevoked unless a task that `look_up` has described can be revoked. Workers would discard a revoked dead letter's replay."""
    if task["state"] in (DEAD, FINISHED, UNKNOWN) and task["meaning"] != PERHAPS_REPLAYED:
        raise NotRevoked(f"Nothing was revoked. {task['meaning']}")
    if task["state"] == RUNNING and not terminate:
        raise NotRevoked("Nothing was revoked, because the task is already running. Add --terminate to interrupt it.")


def revoke(app: Celery, task: Fields, terminate: bool) -> str:
    """Revoke a task that `look_up` has described, and return the outcome as a sentence. Raises NotRevoked or OutcomeUnknown."""
    id = task["id"]
    if task["state"] == search.SCHEDULED and _cancel(app, id, task["queue"]):
        try:
            app.backend.mark_as_revoked(id, reason="revoked")
        # Each result backend has its own errors, and the task is already deleted.
        except Exception as error:
            return f"The scheduled task was cancelled, but the result backend did not store its state ({type(error).__name__})."
        return "The scheduled task was cancelled."
    workers = broadcast(app, [id], terminate)
    deadline = time.monotonic() + STOP_TIMEOUT
    while _is_running(app, id):
        if not terminate:
            raise NotRevoked("The task was revoked, but had already started. Its retries are discarded. Add --terminate to interrupt it.")
        if time.monotonic() > deadline:
            raise NotRevoked(f"The task was revoked, but is still running after {STOP_TIMEOUT} s. Its pool may be unable to interrupt it.")
    if task["state"] == RUNNING:
        return "The task was revoked, and no worker reports it as running any more."
    return f"{workers} worker{'s' * (workers > 1)} confirmed the revoke. If the task is still waiting, it is discarded when its turn comes."


def broadcast(app: Celery, ids: Sequence[str], terminate: bool = False) -> int:
    """Send a revoke to all workers, and return the number that confirmed it. Raises NotRevoked or OutcomeUnknown."""
    if not app.control.ping(timeout=REPLY_TIMEOUT, limit=1):
        raise NotRevoked("No worker replied. Revoking a task requires a running worker.")
    # Workers remember the revocation until the task is due, even across restarts (_control/revokes.py).
    with writes.unknown_if_interrupted("The tasks may have been cancelled"), writes.Write():
        answers = app.control.revoke(list(ids), terminate=terminate, reply=True, timeout=REPLY_TIMEOUT)
    if not answers:
        raise OutcomeUnknown("No worker confirmed the cancellation in time.")
    replies = [(worker, reply) for answer in answers for worker, reply in answer.items()]
    if failed := [f"{worker}: {reply}" for worker, reply in replies if not isinstance(reply, dict) or "ok" not in reply]:
        raise NotRevoked(f"The tasks may still run, because workers refused: {'; '.join(failed)}")
    return len(answers)


def _is_running(app: Celery, id: str) -> bool:
    try:
        return (task_lookup.at_worker(app, id) or {}).get("state") == RUNNING
    except BROKER_ERRORS as error:
        raise OutcomeUnknown(f"The task was revoked, but may be running. The workers cannot be asked: {error}") from error


def _cancel(app: Celery, id: str, queue: str) -> bool:
    with app.pool.acquire(block=True) as connection, connection.default_channel.conn_or_acquire() as client:
        tasks = ScheduledTasks(connection.default_channel, client, [queue])
        # A chord would wait for a deleted member forever, so a worker has to discard that task.
        found = [task for task in tasks.list() if task.id == id and not task.original.headers.get("group")]
        return bool(changes.apply(client, changes.Replicas.of(app), map(tasks.cancel, found), "cancelled"))
