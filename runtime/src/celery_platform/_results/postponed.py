"""An outcome that waits in the broker while the result backend is unavailable, as a task in a queue of its own."""

from __future__ import annotations

import base64
import time
from dataclasses import dataclass, field
from typing import Any

from celery import Celery, states
from celery.app.task import Context
from celery.backends.base import Backend
from celery.result import result_from_tuple
from kombu.entity import Queue
from kombu.exceptions import EncodeError
from kombu.utils.encoding import ensure_bytes

from celery_platform._core.constants import PING, STORE_OUTCOME
from celery_platform._core.layout import OUTCOMES
from celery_platform._results import ordering
from celery_platform._serialization.keyring import RESULT, bound_to

#: How often workers that lack a task pass its outcome on. A new release may have removed the task from all of them.
MAX_PASSES = 20
#: The attributes of a request that result backends, chords and errbacks read.
REQUEST_FIELDS = (
    *("id", "task", "argsrepr", "kwargsrepr", "retries", "hostname", "delivery_info", "ignore_result", "periodic_task_name"),
    *("root_id", "parent_id", "correlation_id", "reply_to", "group", "group_index", "chord", "chain", "errbacks"),
    *("stamps", "stamped_headers"),
)
#: Further attributes, into which a task may have put values that cannot be serialized.
OPTIONAL_FIELDS = ("args", "kwargs", "headers", "meta")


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
            value = backend.exception_to_python(value)
        request = None
        if document["request"] is not None:
            request = Context(document["request"])
            for child in document["children"]:
                request.children.append(result_from_tuple(child, app=backend.app))
        progress = {name: document[name] for name in ("since", "due", "called") if name in document}
        return cls(document["state"], document["id"], value, request, document["options"], is_late=True, **progress)

    def postpone(self, backend: Backend) -> None:
        """Send the outcome to the back of the queue of outcomes. Raises the errors of `send_task`, and ValueError for a ping's reply."""
        if self.state == states.SUCCESS and getattr(self.request, "task", None) == PING:
            raise ValueError("Only the worker that is tested may store its reply")
        try:
            self._send(backend, (*REQUEST_FIELDS, *OPTIONAL_FIELDS))
        except EncodeError:
            self._send(backend, REQUEST_FIELDS)

    def _send(self, backend: Backend, fields: tuple[str, ...]) -> None:
        with bound_to(RESULT, self.task_id):
            value = backend.encode(backend.encode_result(self.value, self.state))
        request = None
        if self.request is not None:
            request = {name: getattr(self.request, name) for name in fields if hasattr(self.request, name)}
        document = {
            "state": self.state,
            "id": self.task_id,
            "value": base64.b64encode(ensure_bytes(value)).decode(),
            "request": request,
            "children": [child.as_tuple() for child in getattr(self.request, "children", None) or ()],
            "options": self.options,
            "since": self.since,
            "due": self.due,
            "called": self.called,
            "passes": MAX_PASSES if getattr(self.request, "task", None) in backend.app.tasks else 0,
        }
        send(backend.app, document)


def send(app: Celery, document: dict[str, Any]) -> None:
    """Send the message of an outcome. Raises the errors of `send_task`."""
    # Logs and events must not show the task's arguments and result.
    shown = repr((document["id"], document["state"]))
    app.send_task(STORE_OUTCOME, [document], queue=Queue(OUTCOMES), ignore_result=True, add_to_parent=False, argsrepr=shown)
