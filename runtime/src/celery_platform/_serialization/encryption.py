"""JSON that is encrypted if wanted, and no arguments of tasks where they need not be.

Encryption (CELERY_PLATFORM_ENCRYPTION) covers the bodies of task messages and whole results: state, result, traceback,
children, and what `result_extended` adds. It does not cover what a broker or a monitor needs to see: names and ids of
tasks, times, retries, priorities, stamps, headers of the application's own; remote control and events are plain JSON.
Nor does it cover beat's schedule file. Compression gains nothing, as ciphertext does not compress.

What is sealed is bound to what it belongs to: a body to its task's name and id, a result to its task's id, what a chord or a group
keeps to their id, the text of a dead letter to its id. It is opened as nothing else. Other headers are not authenticated: who may
write to the broker can send an old message again, with another ETA or number of retries.

Arguments and results are hidden in headers, events, replies to `celery inspect`, and logs; without encryption, headers and
replies to the application's own processes show them. The texts of exceptions and of tracebacks are left alone: an
application that puts arguments into them shows them in logs and events.

Both ends need the keys: processes that send tasks or read results are producers (producer.py), with the same credential.

To turn encryption on without losing a message (each step on all hosts, then restart, before the next one):
    1. Give all hosts the keys, with `off`: plain text is written, encrypted messages and results are read, too.
    2. `migrate`: all is written encrypted, plain text is still read.
    3. `on`, once no plain-text message waits (countdowns and retries, too), and results have expired: a message in
       plain text is then refused, a result in plain text cannot be read.
Back is the same in reverse.

To rotate keys, which are read at start: add the new key as the last line everywhere and restart; move it to the first
line everywhere and restart; drop the old one once no message waits that it wrote, and its results have expired.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from celery import Celery
from celery.utils import uuid
from kombu import serialization
from kombu.exceptions import DecodeError
from kombu.message import Message
from kombu.utils import json
from kombu.utils.encoding import str_to_bytes

from celery_platform._compat import extensions, mailbox
from celery_platform._compat.conf import put
from celery_platform._core import patches
from celery_platform._legacy.ciphertext import UNBOUND
from celery_platform._serialization import redaction
from celery_platform._serialization.keyring import TASK, VERSION, KeyRing, bound_to
from celery_platform._serialization.result_binding import BindingBackend
from celery_platform.settings import MASK, PREFIX, Settings

if TYPE_CHECKING:
    pass

logger = logging.getLogger("celery_platform.serialization")


#: What Celery and kombu call our serializer, and what the messages that it writes are labelled with.
NAME = "celery-platform"
CONTENT_TYPE = "application/x-celery-platform"


def install(app: Celery, settings: Settings) -> None:
    """Let an application encrypt, and hide the arguments of its tasks."""
    if settings.encryption_keys is not None:
        _register(KeyRing(settings.encryption_keys.get_secret_value()), settings)
        use_serializer(app, settings)
        extensions.add("backend", BindingBackend, app)
        extensions.add("consumer", BindingConsumer, app)
    if settings.encryption != "off":
        _send_encrypted(app)
    redaction.install(app, settings)


def _register(ring: KeyRing, settings: Settings) -> None:
    writes, reads_plain = settings.encryption != "off", settings.encryption != "on"

    def encode(data: Any) -> bytes:
        text = str_to_bytes(json.dumps(data))
        return ring.seal(text) if writes else text

    # Results come without their content type: Celery's backends take what they read for what they would write.
    def decode(data: str | bytes | memoryview) -> Any:
        text = bytes(str_to_bytes(data))
        if text.startswith(VERSION) or (text.startswith(UNBOUND) and reads_plain):
            text = ring.open(text)
        elif not reads_plain:
            told = "encrypted in a legacy format that is not bound to a task" if text.startswith(UNBOUND) else "not encrypted"
            raise DecodeError(f"the data is {told}, and was rejected because {PREFIX}ENCRYPTION is on")
        return json.loads(text)

    serialization.register(NAME, encode, decode, CONTENT_TYPE, content_encoding="binary")


def use_serializer(app: Celery, settings: Settings) -> None:
    """Put the serializer into an application's configuration, which may have been read anew."""
    accepted = [NAME] if settings.encryption == "on" else [NAME, "json"]
    put(app, {"accept_content": accepted, "result_accept_content": accepted, "result_serializer": NAME})
    if settings.encryption != "off":
        # Messages of protocol 1 have no names in their headers.
        put(app, {"task_serializer": NAME, "task_protocol": 2})
    # Celery has no settings of their own for remote control, it takes those of tasks; monitors have no keys.
    mailbox.change(app, accept=["json"], serializer="json")


def _send_encrypted(app: Celery) -> None:
    """Override what tasks and callers say about how a message is written."""
    send = app.send_task
    overridden: set[str] = set()

    def send_task(
        name: str,
        args: Any = None,
        kwargs: Any = None,
        countdown: Any = None,
        eta: Any = None,
        task_id: str | None = None,
        *more: Any,
        **options: Any,
    ) -> Any:
        asked = options.get("serializer") or NAME
        if asked != NAME and name not in overridden:
            overridden.add(name)
            logger.warning("Task %s requests the serializer %s, but is sent as encrypted JSON because of %sENCRYPTION", name, asked, PREFIX)
        task_id = task_id or uuid()
        with bound_to(TASK, name, task_id):
            options |= {"serializer": NAME, "argsrepr": MASK, "kwargsrepr": MASK}
            return send(name, args, kwargs, countdown, eta, task_id, *more, **options)

    patches.SEND_TASK.set(app, send_task)


class BindingConsumer(extensions.Wrapper):
    """Decrypts the body of a message only if it was encrypted for the task that its headers name."""

    def create_task_handler(self, *args: Any, **kwargs: Any) -> Callable[[Message], Any]:
        """Return the function that receives each task message."""
        handle = super().create_task_handler(*args, **kwargs)

        def bind_and_handle(message: Any) -> Any:
            with bound_to(TASK, message.headers.get("task"), message.headers.get("id")):
                return handle(message)

        return bind_and_handle
