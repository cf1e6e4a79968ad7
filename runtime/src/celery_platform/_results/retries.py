"""Retries storing a task's state or result while the result backend is unavailable, for example during a failover."""

from __future__ import annotations

import functools
import math
import mmap
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from celery import Celery, Task, signals
from celery.backends.redis import RedisBackend
from celery.exceptions import BackendError, SoftTimeLimitExceeded
from kombu.exceptions import OperationalError
from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import TimeoutError as RedisTimeoutError

from celery_platform._brokers.errors import is_full, is_out_of_memory, is_permanent, is_too_large, is_transient_write_error
from celery_platform._compat.conf import is_set
from celery_platform._core import patches
from celery_platform._core.context import assigned

if TYPE_CHECKING:
    from celery.backends.base import Backend

#: The number of retries and their maximum delay. Celery starts at 10 ms, doubles the delay and applies full jitter
#: (celery/utils/time.py). That is about half a minute in total; a Sentinel failover takes 6 to 20 seconds.
RETRIES = {"always_retry": True, "max_retries": 20, "max_sleep_between_retries_ms": 4000}
#: The errors of a server that accepts only reads: the SQLSTATE of PostgreSQL, and the error numbers of MySQL and MariaDB.
READ_ONLY_SQLSTATE, READ_ONLY_NUMBERS = "25006", (1290, 1792, 1836)
#: Seconds without a failed attempt or its pause after which the next failure begins another outage.
OUTAGE_GAP = 15
_retries_allowed = ContextVar("result_retries_allowed", default=True)
_is_attempt = ContextVar("is_result_attempt", default=False)
#: By the URL of each backend whose latest attempt has failed: the time (time.monotonic) until which this process makes no other.
_paused_until: dict[str | None, float] = {}
#: The times (time.monotonic) at which the outage's first failed attempt began, and its latest attempt or pause ends, or 0. The processes
#: of a pool share this memory.
_outage = memoryview(mmap.mmap(-1, 16)).cast("d")
FIRST, LATEST = 0, 1


def install(app: Celery) -> None:
    """Enable retries on the backend objects that running tasks use.

    A worker's consumer must not block, and neither must a client that reads a result. Each thread has its own backend object, unless the
    application sets `result_backend_thread_safe`. Pools without processes then share the object with the consumer, and do not retry.
    """
    patches.RESULT_RETRY.require()

    def in_pool_process(**_: object) -> None:
        enable_retries(app.backend)

    def before_task(task: Task, **_: object) -> None:
        # Enable retries before each task, to cover threads, greenlets and tasks with their own backend.
        # Skip an eager task, which uses its caller's backend.
        if not task.request.is_eager and not (backend := task.backend).thread_safe:
            enable_retries(backend)

    signals.worker_process_init.connect(in_pool_process, weak=False)
    signals.task_prerun.connect(before_task, weak=False)


def enable_retries(backend: Backend) -> None:
    """Make a backend object retry while its server is unavailable. The application's `result_backend_*` retry settings are kept."""
    if "exception_safe_to_retry" in vars(backend):
        return
    patches.RESULT_RETRY.set(backend, functools.partial(_should_retry, backend, backend.exception_safe_to_retry))
    if not is_set(backend.app, "result_backend_always_retry"):
        vars(backend).update({name: value for name, value in RETRIES.items() if not is_set(backend.app, f"result_backend_{name}")})


def no_retries() -> AbstractContextManager[None]:
    """Attempt each write of the block only once."""
    return assigned(_retries_allowed, False)


@contextmanager
def attempt(backend: Backend, may_pause: bool = True) -> Iterator[None]:
    """Use a backend without waiting for the end of an outage. Failed attempts take at most a quarter of the process's time.

    Raises:
        OperationalError: at once, during the pause after a failed attempt, if `may_pause` is set.
    """
    started = time.monotonic()
    if may_pause and started < _paused_until.get(backend.url, 0):
        raise OperationalError("The result backend is unavailable")
    token = _is_attempt.set(True)
    try:
        yield
    except Exception as error:
        # kombu's OperationalError concerns the broker.
        if is_outage(backend, error) and not isinstance(error, OperationalError):
            # Do not pause after the first failure, which may only mean that the connection dates from before a restart.
            _paused_until[backend.url] = started + 4 * (time.monotonic() - started) if backend.url in _paused_until else 0
            if not _outage[FIRST] or started - _outage[LATEST] > OUTAGE_GAP:
                _outage[FIRST] = started
            _outage[LATEST] = max(_outage[LATEST], time.monotonic(), _paused_until[backend.url])
        raise
    finally:
        _is_attempt.reset(token)
    if _paused_until.pop(backend.url, None) is not None:
        _outage[FIRST] = 0


def outage_age() -> float:
    """Return the seconds since this worker noticed the result backend's outage. The result is infinite if it has noticed none."""
    return time.monotonic() - _outage[FIRST] if _outage[FIRST] else math.inf


def _should_retry(backend: Backend, is_safe_to_retry: Callable[[Exception], bool], error: Exception) -> bool:
    # The order of the two calls matters, because the first also closes an unusable connection.
    if not (_is_unavailable(backend, is_safe_to_retry, error) and _retries_allowed.get()):
        return False
    return not (_is_attempt.get() and is_outage(backend, error))


def _is_unavailable(backend: Backend, is_safe_to_retry: Callable[[Exception], bool], error: Exception) -> bool:
    """Return whether an error is temporary. A primary without its replicas may have been demoted, so this disconnects."""
    if not isinstance(backend, RedisBackend):
        return has_lost_database(backend, error) or is_safe_to_retry(error)
    if not is_transient_write_error(error):
        # Celery 5.4 treats no Redis error as temporary.
        return isinstance(error, backend.connection_errors) or is_safe_to_retry(error)
    backend.client.connection_pool.disconnect()
    return True


def is_outage(backend: Backend, error: Exception) -> bool:
    """Return whether an error means that the result backend or the broker is unavailable. A refusal, as by a full Redis, is no outage."""
    error = _unwrapped(error)
    if isinstance(error, SoftTimeLimitExceeded):
        # The soft time limit has interrupted the wait for a server.
        return True
    if isinstance(error, OperationalError):
        return not (is_permanent(error) or is_too_large(error) or is_full(error))
    if isinstance(backend, RedisBackend):
        if is_out_of_memory(error):
            return False
        return is_transient_write_error(error) or isinstance(error, RedisConnectionError | RedisTimeoutError)
    return has_lost_database(backend, error)


def has_lost_database(backend: Backend, error: Exception) -> bool:
    """Return whether an error means that a backend cannot reach its database, or has reached a standby after a failover.

    If so, the connection is closed, so that the next attempt can find the primary.
    """
    error = _unwrapped(error)
    return _django_lost_connection(backend, error) or _sqlalchemy_lost_connection(backend, error)


def is_read_only(error: Exception) -> bool:
    """Return whether an error of Django or SQLAlchemy means that the database accepts only reads."""
    # Both libraries chain the driver's error. psycopg 3 calls its code `sqlstate`, and psycopg2 `pgcode`.
    cause = _unwrapped(error).__cause__
    codes = (getattr(cause, name, None) for name in ("sqlstate", "pgcode"))
    return cause is not None and (READ_ONLY_SQLSTATE in codes or (bool(cause.args) and cause.args[0] in READ_ONLY_NUMBERS))


def close_django_connections() -> None:
    """Close this thread's connections after an error, which may have left any of them unusable."""
    # The application may not use Django, or may have a database that is not configured.
    with suppress(Exception):
        for connection in sys.modules["django.db"].connections.all():
            _discard(connection)


def _discard(connection: Any) -> None:
    with suppress(Exception):
        if connection.connection is not None and connection.vendor == "postgresql":
            # Close the driver's connection too, or Django's connection pool would hand it out again.
            connection.connection.close()
        connection.close()


def _unwrapped(error: Exception) -> Exception:
    """Return the database's error, if Celery has wrapped it after using up its retries."""
    cause = error.__cause__ or error.__context__
    return cause if isinstance(error, BackendError) and isinstance(cause, Exception) else error


def _django_lost_connection(backend: Backend, error: Exception) -> bool:
    db: Any = sys.modules.get("django.db")
    model = getattr(backend, "TaskModel", None)
    if db is None or model is None or not (isinstance(error, db.OperationalError | db.InterfaceError) or is_read_only(error)):
        return False
    lost = False
    for alias in {db.router.db_for_write(model), db.router.db_for_read(model)}:
        connection = db.connections[alias]
        if connection.in_atomic_block:
            # Do not retry: the task's own transaction is lost with the connection, so the task must see the error.
            return False
        # Django raises OperationalError for other causes too, such as a missing table in SQLite.
        if is_read_only(error) or connection.connection is None or not connection.is_usable():
            _discard(connection)
            lost = True
    return lost


def _sqlalchemy_lost_connection(backend: Backend, error: Exception) -> bool:
    errors: Any = sys.modules.get("sqlalchemy.exc")
    if errors is None or not isinstance(error, errors.DBAPIError):
        return False
    if is_read_only(error):
        with suppress(AttributeError, errors.SQLAlchemyError), backend.ResultSession() as session:
            session.get_bind().dispose()
        return True
    # An error without a statement comes from opening a connection.
    return bool(
        error.connection_invalidated or (isinstance(error, errors.OperationalError | errors.InterfaceError) and not error.statement)
    )
