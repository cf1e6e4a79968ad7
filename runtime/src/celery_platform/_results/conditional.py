"""Stores a task's state in Redis with one command.

Celery reads the stored state before each write, so that it never overwrites a success, and then writes in a transaction. A worker usually
knows the stored state: there is none, or the one that it has just written. lua/store_state.lua checks that assumption and writes.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from contextlib import nullcontext
from contextvars import ContextVar
from functools import cached_property
from types import FunctionType
from typing import Any

from celery import Celery, signals, states
from celery.backends.redis import RedisBackend
from celery.exceptions import BackendStoreError
from kombu.exceptions import EncodeError
from kombu.utils.encoding import bytes_to_str
from redis import Redis, exceptions
from redis.sentinel import MasterNotFoundError

from celery_platform._brokers.redis.failover import ensure_connected
from celery_platform._brokers.redis.lua import Script
from celery_platform._serialization.keyring import RESULT, bound_to
from celery_platform._serialization.result_binding import BindingBackend

STORE_STATE = Script("store_state")
#: Bytes above which copying a state through Lua costs Redis more than the saved round trip.
MAX_SIZE = 16 * 1024
#: The methods that the script takes the place of, or bypasses. A backend that customises any of them stores states as Celery does.
BYPASSED = frozenset(
    {"store_result", "_store_result", "encode_result", "_get_task_meta_for", "get", "set", "_set", "_set_with_state", "ensure"}
    | {"_create_client", "_get_client"}
)
#: While a RETRY that has waited is being stored: whether it may replace a stored state.
replaceable: ContextVar[Callable[[Any], bool] | None] = ContextVar("replaceable", default=None)
_in_worker = False


def install(app: Celery) -> None:
    """Make the result backends of a worker use the script."""

    def in_worker(**_: object) -> None:
        global _in_worker
        _in_worker = True

    def in_pool_process(**_: object) -> None:
        in_worker()
        if isinstance(app.backend, ConditionalBackend):
            app.backend.keep_connection()

    signals.worker_init.connect(in_worker, weak=False)
    signals.worker_process_init.connect(in_pool_process, weak=False)


def _is_stock(method: object) -> bool:
    return type(method) is FunctionType and method.__globals__["__name__"].startswith(("celery.backends.", "celery_platform."))


class ConditionalBackend(RedisBackend):
    """Checks and writes a state in one round trip. If Redis refuses the script, it uses Celery's commands, which handle the error."""

    #: The key and the value of the latest state that this object has written, other than a success.
    _written: tuple[bytes, bytes | str] = (b"", b"")
    #: The process and the thread that may keep a connection, and their client.
    _owner: tuple[int, int] | None = None
    _own_client: Redis | None = None

    @cached_property
    def _can_script(self) -> bool:
        return all(_is_stock(vars(kind)[name]) for kind in type(self).__mro__ for name in BYPASSED & vars(kind).keys())

    def _uses_script(self) -> bool:
        return _in_worker and self._can_script and BYPASSED.isdisjoint(vars(self))

    def keep_connection(self) -> None:
        """Let the calling thread keep a connection for the script. Borrowing one from the pool costs as much as the command."""
        if not self.connparams.get("max_connections"):
            self._owner = os.getpid(), threading.get_ident()

    def store_first_state(self, task_id: str, result: Any, state: str, request: Any) -> bool:
        """Store an unready state if the task has no state yet, and return whether it was stored. Errors are not retried."""
        if not self._uses_script():
            return False
        key = self.get_key_for_task(task_id)
        with bound_to(RESULT, task_id) if isinstance(self, BindingBackend) else nullcontext():
            value = self._encode_state(task_id, result, state, None, request)
        if len(value) > MAX_SIZE or self._run(key, value, self.expires or 0, b"") is not None:
            return False
        self._written = key, value
        return True

    def _store_result(self, task_id: str, result: Any, state: str, traceback: Any = None, request: Any = None, **options: Any) -> Any:
        if not self._uses_script():
            return super()._store_result(task_id, result, state, traceback, request=request, **options)
        try:
            key, value = self.get_key_for_task(task_id), self._encode_state(task_id, result, state, traceback, request)
        except EncodeError:
            # Celery raises this only if no success is stored yet.
            return super()._store_result(task_id, result, state, traceback, request=request, **options)
        # Celery 5.7 added `failure_expires`.
        expires = (getattr(self, "failure_expires", self.expires) if state == states.FAILURE else self.expires) or 0
        if (may_replace := replaceable.get()) and self._store_if(may_replace, key, value, expires):
            return result
        is_small = len(value) <= MAX_SIZE
        stored = self._run(key, value, expires, self._written[1] if self._written[0] == key else b"") if is_small else False
        if stored is not None:
            current = (self.decode_result(stored) if stored else self._get_task_meta_for(task_id))["status"]
            if current == states.SUCCESS:
                return result
            if not stored or self._run(key, value, expires) is False:
                try:
                    self._set_with_state(key, value, state)
                except BackendStoreError as error:
                    raise BackendStoreError(str(error), state=state, task_id=task_id) from error
        if is_small and state != states.SUCCESS:
            self._written = key, value
        return result

    def _store_if(self, may_replace: Callable[[Any], bool], key: bytes, value: Any, expires: int) -> bool:
        """Store a value unless `may_replace` refuses the state that it would replace. Return False if the script has failed."""
        stored = self._run(key, value, expires, b"")
        if stored is False:
            # The connection may have been from before a restart.
            stored = self._run(key, value, expires, b"")
        while stored and may_replace(self.decode_result(stored)):
            stored = self._run(key, value, expires, stored)
        return stored is not False

    def _encode_state(self, task_id: str, result: Any, state: str, traceback: Any, request: Any) -> Any:
        meta = self._get_result_meta(result=result, state=state, traceback=traceback, request=request)
        meta["task_id"] = bytes_to_str(task_id)
        return self.encode(meta)

    def _run(self, key: Any, *arguments: Any) -> Any:
        """Return the script's reply, or False if Celery's commands must be used.

        Raises:
            redis.RedisError: after a timeout or a failed search for the primary, for which Celery's read would only wait again.
        """
        client = self._script_client()
        try:
            if client.connection:
                ensure_connected(client.connection)
            return STORE_STATE.run(client, [key], *arguments)
        except BaseException as error:
            if kept := client.connection:
                # The soft time limit can interrupt a command before its reply is read.
                kept.disconnect()  # type: ignore[no-untyped-call]
            if isinstance(error, exceptions.NoPermissionError) or str(error).startswith("unknown command"):
                self._can_script = False
            # The server may have closed an idle connection, or have become a replica. Celery's write reconnects and retries.
            if isinstance(error, exceptions.ResponseError | exceptions.ConnectionError) and not isinstance(error, MasterNotFoundError):
                return False
            raise

    def _script_client(self) -> Redis:
        client: Redis = self.client
        if self._owner != (os.getpid(), threading.get_ident()):
            return client
        if self._own_client is None or self._own_client.connection_pool is not client.connection_pool:
            self._own_client = client.client()  # type: ignore[no-untyped-call]
        return self._own_client
