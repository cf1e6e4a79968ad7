"""An outcome that waits in the broker while the result backend is unavailable, as a task in a queue of its own."""

from __future__ import annotations

import base64
import functools
import math
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from celery import Celery, states, uuid
from celery.app.task import Context
from celery.backends.base import Backend
from celery.result import result_from_tuple
from kombu import serialization
from kombu.exceptions import SerializationError
from kombu.utils.encoding import ensure_bytes

from celery_platform._brokers import publishing
from celery_platform._core.constants import PING, STORE_OUTCOME
from celery_platform._core.layout import OUTCOMES
from celery_platform._dead_letters.model import HISTORY_HEADERS
from celery_platform._results import ordering
from celery_platform._serialization.keyring import RESULT, TASK, bound_to

#: The reason with which an outcome's task ends if it has sent the outcome back. _execution/outcome_queue.py then waits.
WAITS_AGAIN = "the outcome waits again"
#: The maximum number of times that workers without a task pass its outcome on. A new release may have removed the task from all of them.
MAX_PASSES = 20
#: The attributes of a request without which an outcome would lose its consequences.
REQUIRED_FIELDS = ("chord", "chain", "errbacks")
#: The most bytes of any other attribute, such as the output in a CalledProcessError. A task's arguments have no limit.
MAX_ATTRIBUTE_SIZE = 1024 * 1024
#: The prefixes of the headers that describe a message to this package, kombu or RabbitMQ, and would be false for its outcome.
MESSAGE_HEADERS = ("celery_platform", "compression", *HISTORY_HEADERS)


@dataclass
class Outcome:
    """A call of one of the backend's `mark_as_*` methods.

    Attributes:
        value: The result, the exception, or the reason of a revocation.
        options: The call's other arguments.
        since: See `ordering.since`.
        due: The Unix time of the call.
        is_late: Whether the outcome has waited in the broker.
        called: The errbacks that an earlier attempt has called, each as a task ID and an index.
    """

    state: str
    task_id: str
    value: Any
    request: Any
    options: dict[str, Any]
    since: float = 0
    due: float = field(default_factory=time.time)
    is_late: bool = False
    called: list[str] = field(default_factory=list)

    @property
    def needs_backend(self) -> bool:
        """Whether there is a state to store, or a chord to count."""
        is_ignored = self.state == states.SUCCESS and getattr(self.request, "ignore_result", False)
        return bool((self.options.get("store_result", True) and not is_ignored) or getattr(self.request, "chord", None))

    @classmethod
    def of(cls, state: str, task_id: str, value: Any, request: Any, **options: Any) -> Outcome:
        """Return the outcome of a call that is made now."""
        return cls(state, task_id, value, request, options, since=ordering.since(request, state))

    @classmethod
    def received(cls, backend: Backend, document: dict[str, Any]) -> Outcome:
        """Return the outcome in the argument of a message that `postpone` has sent."""
        with bound_to(RESULT, document["id"]):
            value = backend.decode(base64.b64decode(document["value"]))
        if document["state"] in (states.FAILURE, states.RETRY):
            value = _exception_from(backend, value, document.get("attributes"))
        request = None
        if document["request"] is not None:
            request = Context(document["request"])
            for child in document["children"]:
                request.children.append(result_from_tuple(child, app=backend.app))
        progress = {name: document[name] for name in ("since", "due", "called") if name in document}
        return cls(document["state"], document["id"], value, request, document["options"], is_late=True, **progress)

    def postpone(self, backend: Backend) -> None:
        """Send the outcome to the back of the queue of outcomes. Raises kombu's errors, and ValueError for a ping's reply."""
        if self.state == states.SUCCESS and getattr(self.request, "task", None) == PING:
            raise ValueError("Only the worker that is tested may store its reply")
        with bound_to(RESULT, self.task_id):
            value = backend.encode(backend.encode_result(self.value, self.state))
            attributes = None
            if isinstance(self.value, BaseException):
                attributes = {name: _portable(backend.app, attribute) for name, attribute in vars(self.value).items()}
            request = self.request and _fields_of(backend.app, self.request)
        document = {
            "state": self.state,
            "id": self.task_id,
            "value": base64.b64encode(ensure_bytes(value)).decode(),
            "attributes": attributes,
            "request": request,
            "children": [child.as_tuple() for child in getattr(self.request, "children", None) or ()],
            "options": self.options,
            "since": self.since,
            "due": self.due,
            "called": self.called,
            "passes": MAX_PASSES if getattr(self.request, "task", None) in backend.app.tasks else 0,
        }
        send(backend.app, document)


def _fields_of(app: Celery, request: Any) -> dict[str, Any]:
    """Return the attributes of a request for its outcome's message."""
    fields: dict[str, Any] = vars(request) | {"_children": None}
    for name, value in fields.items():
        if name not in REQUIRED_FIELDS:
            fields[name] = _portable(app, value, math.inf if name in ("args", "kwargs") else MAX_ATTRIBUTE_SIZE)
    return fields


def _portable(app: Celery, value: Any, max_size: float = MAX_ATTRIBUTE_SIZE) -> Any:
    """Return a value, or None if the outcome's message could be refused for it. `max_size` is in bytes."""
    try:
        content_type, encoding, data = serialization.dumps(value, serializer=app.conf.task_serializer)
        # Decode the value as a test, because msgpack writes some mappings that it refuses to read.
        serialization.loads(data, content_type, encoding, accept=[content_type])
    except SerializationError:
        return None
    return value if len(data) <= max_size else None


def _exception_from(backend: Backend, stored: Any, attributes: Mapping[str, Any] | None) -> Any:
    """Rebuild an exception with its attributes."""
    error = backend.exception_to_python(stored)
    if attributes is None:
        return error
    # Celery has passed `args` to the class, which changes or refuses them if it has other parameters. Any class may refuse this too.
    with suppress(Exception):
        kind: Any = functools.reduce(getattr, stored["exc_type"].split("."), sys.modules[stored["exc_module"]])
        arguments = tuple(stored["exc_message"])
        if (type(error), error.args) != (kind, arguments):
            built_in: Any = next(base for base in kind.__mro__ if base.__module__ == "builtins")
            bare = built_in.__new__(kind, *arguments)
            built_in.__init__(bare, *arguments)
            error = bare
    for name, value in attributes.items():
        # Keep an attribute that the constructor has set if the stored value is None or equal. It may have a richer type, such as an Enum.
        # The comparison can raise any error, as with NumPy's arrays.
        with suppress(Exception):
            if name in vars(error) and (value is None or value == vars(error)[name]):
                continue
        vars(error)[name] = value
    try:
        str(error)
        repr(error)
    except Exception:
        # The exception's text needs an attribute that was not portable, so an errback could not even log it.
        return backend.exception_to_python(stored)
    return error


def send(app: Celery, document: dict[str, Any]) -> None:
    """Send the message of an outcome. Raises kombu's errors."""
    task_id = uuid()
    # Logs and events must not show the task's arguments and result.
    shown = repr((document["id"], document["state"]))
    message = app.amqp.as_task_v2(task_id, STORE_OUTCOME, [document], ignore_result=True, argsrepr=shown)
    # Receivers of `task_prerun` restore a context, such as a tenant, from the application's headers. Errbacks and bodies need it.
    for name, value in ((document["request"] or {}).get("headers") or {}).items():
        if not name.startswith(MESSAGE_HEADERS):
            message.headers.setdefault(name, value)
    with bound_to(TASK, STORE_OUTCOME, task_id):
        publishing.publish_internal(app, OUTCOMES, message)
