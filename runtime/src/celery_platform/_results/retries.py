"""Retries storing a task's state or result while the result backend is unavailable, for example during a failover."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from celery import Celery, Task, signals
from celery.backends.redis import RedisBackend
from celery.exceptions import BackendError

from celery_platform._brokers.errors import is_transient_write_error
from celery_platform._compat.conf import is_set
from celery_platform._core import patches
from celery_platform.settings import Settings

if TYPE_CHECKING:
    from celery.backends.base import Backend

#: The number of retries and their maximum delay. Celery starts at 10 ms, doubles the delay and applies full jitter
#: (celery/utils/time.py). That is about half a minute in total; a Sentinel failover takes 6 to 20 seconds.
RETRIES = {"always_retry": True, "max_retries": 20, "max_sleep_between_retries_ms": 4000}


def install(app: Celery, settings: Settings) -> None:
    """Enable retries on the backend objects that running tasks use.

    A worker's consumer must not block, and neither must a client that reads a result. Each thread has its own backend object, unless the
    application sets `result_backend_thread_safe`. Pools without processes then share the object with the consumer, and do not retry.
    """
    patches.RESULT_RETRY.require()

    def in_pool_process(**_: object) -> None:
        enable_retries(app.backend)

    def before_task(task: Task, **_: object) -> None:
        # This also reaches threads, greenlets and tasks with their own backend. An eager task runs in its caller.
        if not task.request.is_eager and not (backend := task.backend).thread_safe:
            enable_retries(backend)

    signals.worker_process_init.connect(in_pool_process, weak=False)
    signals.task_prerun.connect(before_task, weak=False)


def enable_retries(backend: Backend) -> None:
    """Make a backend object retry while its server is unavailable. The application's `result_backend_*` retry settings are kept."""
    if "exception_safe_to_retry" in vars(backend):
        return
    patches.RESULT_RETRY.set(backend, functools.partial(_is_unavailable, backend, backend.exception_safe_to_retry))
    if not is_set(backend.app, "result_backend_always_retry"):
        vars(backend).update({name: value for name, value in RETRIES.items() if not is_set(backend.app, f"result_backend_{name}")})


def _is_unavailable(backend: Backend, is_safe_to_retry: Callable[[Exception], bool], error: Exception) -> bool:
    """Return whether to retry. A primary without its replicas may have been demoted, so this disconnects to ask Sentinel again."""
    if not isinstance(backend, RedisBackend):
        return has_lost_database(backend, error) or is_safe_to_retry(error)
    if not is_transient_write_error(error):
        # Celery 5.4 treats no Redis error as temporary.
        return isinstance(error, backend.connection_errors) or is_safe_to_retry(error)
    backend.client.connection_pool.disconnect()
    return True


def has_lost_database(backend: Backend, error: Exception) -> bool:
    """Return whether an error means that a backend cannot reach its database."""
    if isinstance(error, BackendError) and isinstance(cause := error.__cause__ or error.__context__, Exception):
        # Celery has used up its retries.
        error = cause
    return _django_lost_connection(backend, error) or _sqlalchemy_lost_connection(error)


def _django_lost_connection(backend: Backend, error: Exception) -> bool:
    """Return whether django-celery-results has lost its database, and close the broken connection so that Django opens a new one."""
    db: Any = sys.modules.get("django.db")
    model = getattr(backend, "TaskModel", None)
    if db is None or model is None or not isinstance(error, db.OperationalError | db.InterfaceError):
        return False
    lost = False
    for alias in {db.router.db_for_write(model), db.router.db_for_read(model)}:
        connection = db.connections[alias]
        if connection.in_atomic_block:
            # The task's own transaction is lost with the connection, so the task must see the error.
            return False
        # Django raises OperationalError for other causes too, such as a missing table in SQLite.
        if connection.connection is None or not connection.is_usable():
            with suppress(db.Error):
                connection.close()
            lost = True
    return lost


def _sqlalchemy_lost_connection(error: Exception) -> bool:
    """Return whether SQLAlchemy has lost its connection, or has failed to open one, in which case the error has no statement."""
    errors: Any = sys.modules.get("sqlalchemy.exc")
    if errors is None or not isinstance(error, errors.DBAPIError):
        return False
    return bool(
        error.connection_invalidated or (isinstance(error, errors.OperationalError | errors.InterfaceError) and not error.statement)
    )
