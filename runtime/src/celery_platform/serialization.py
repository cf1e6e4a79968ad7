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

To update hosts from a release that did not bind what it sealed (version 1 below), which `on` refuses: set `migrate` and update all
hosts in one run, with the workers first; set `on` as in step 3. What a worker of the old release got from the new one meanwhile is a
dead letter, and can be replayed.
"""

from __future__ import annotations

import base64
import hashlib
import logging
import os
import secrets
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import Context, ContextVar
from typing import TYPE_CHECKING, Any, NamedTuple

from celery import Celery, bootsteps
from celery.backends.base import unpickle_backend
from celery.events.dispatcher import EventDispatcher
from celery.utils import uuid
from kombu import serialization
from kombu.exceptions import DecodeError
from kombu.pidbox import Node
from kombu.utils import json
from kombu.utils.encoding import str_to_bytes

from celery_platform import mailbox, versions
from celery_platform.settings import KEY_SIZE, MASK, PREFIX, Settings, keys_in

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

logger = logging.getLogger(__name__)

#: What Celery and kombu call our serializer, and what the messages that it writes are labelled with.
NAME = "celery-platform"
CONTENT_TYPE = "application/x-celery-platform"

#: A sealed text: version, key id, label, nonce, ciphertext with its tag. No JSON begins with a version's byte (RFC 8259, 2).
VERSION = b"\x02"
#: The same without a label, as earlier releases wrote it.
UNBOUND = b"\x01"
KEY_ID_SIZE = 8
#: Bytes of a label: SHA-256 of what the text belongs to.
LABEL_SIZE = 32
#: Bytes; NIST SP 800-38D, 8.2 and 8.3: 96 bits at random, for at most 2^32 texts under one key.
NONCE_SIZE = 12
HEADER_SIZE = len(VERSION) + KEY_ID_SIZE + LABEL_SIZE

#: What a sealed text belongs to: one of these, then names and ids.
TASK, RESULT, GROUP, CHORD, DEAD_LETTER = "task", "result", "group", "chord", "dead letter"
#: The label of what is sealed or opened now. Without one, any text is opened: a worker's process gets only what its worker has opened.
_label: ContextVar[bytes | None] = ContextVar("label", default=None)

#: Where Celery shows arguments and results: headers of messages, replies to remote control, and events. (And logs: logs.py.)
IN_HEADERS = frozenset({"argsrepr", "kwargsrepr"})
IN_REPLIES = frozenset({"args", "kwargs"})
IN_EVENTS = frozenset({"args", "kwargs", "result"})


def generate_key() -> str:
    """Return a new key for the credential `encryption_keys`: 32 random bytes in base64url, 44 characters."""
    return base64.urlsafe_b64encode(secrets.token_bytes(KEY_SIZE)).decode()


@contextmanager
def belonging_to(*subject: object) -> Iterator[None]:
    """Seal and open texts as those of something, for as long as the block runs."""
    token = _label.set(hashlib.sha256(json.dumps([str(part) for part in subject]).encode()).digest())
    try:
        yield
    finally:
        _label.reset(token)


class Key(NamedTuple):
    """A key of AES-256-GCM, and the first 8 bytes of its SHA-256, which sealed texts name it by."""

    id: bytes
    cipher: AESGCM


class KeyRing:
    """The keys of a service: the first one writes, all read.

    Args:
        text: one key a line, 32 bytes in base64url, with a comment after a space if wanted.

    Raises:
        ValueError: if there is no key, or a line that holds none.
    """

    def __init__(self, text: str) -> None:
        # Imported where it is needed: who does not encrypt need not have it.
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        keys = [Key(hashlib.sha256(key).digest()[:KEY_ID_SIZE], AESGCM(key)) for key in keys_in(text)]
        self.first = keys[0]
        self.ciphers = dict(keys)

    def seal(self, text: bytes) -> bytes:
        """Return a text encrypted under the first key."""
        header, nonce = VERSION + self.first.id + (_label.get() or bytes(LABEL_SIZE)), os.urandom(NONCE_SIZE)
        return header + nonce + self.first.cipher.encrypt(nonce, text, header)

    def open(self, sealed: bytes) -> bytes:
        """Return the text that was sealed.

        Raises:
            DecodeError: if its key is not in this ring, it is not what was sealed, or it belongs to something else.
        """
        from cryptography.exceptions import InvalidTag

        size = HEADER_SIZE if sealed.startswith(VERSION) else HEADER_SIZE - LABEL_SIZE
        header, nonce, ciphertext = sealed[:size], sealed[size:][:NONCE_SIZE], sealed[size + NONCE_SIZE :]
        key_id, label = header[len(VERSION) :][:KEY_ID_SIZE], header[len(VERSION) + KEY_ID_SIZE :]
        if key_id not in self.ciphers:
            raise DecodeError(f"the data is encrypted with key {key_id.hex()}, which is not in the encryption_keys credential")
        try:
            text = self.ciphers[key_id].decrypt(nonce, ciphertext, header)
        # A nonce or a tag that was cut off is a ValueError.
        except (InvalidTag, ValueError) as error:
            raise DecodeError(f"decryption with key {key_id.hex()} failed: the data is damaged or forged") from error
        if label and label != (_label.get() or label):
            raise DecodeError("the data was encrypted for a different task or result")
        return text


def install(app: Celery, settings: Settings) -> None:
    """Let an application encrypt, and hide the arguments of its tasks."""
    if settings.encryption_keys is not None:
        _register(KeyRing(settings.encryption_keys.get_secret_value()), settings)
        use_serializer(app, settings)
        _bind_results(app)
        app.steps["consumer"].add(BindingConsumer)
    if settings.encryption != "off":
        _send_encrypted(app)
        app.steps["consumer"].add(DiscreetConsumer)
    if settings.encryption != "off" or not settings.log_arguments:
        _hide_arguments(app, encrypted=settings.encryption != "off")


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
    versions.put(app, {"accept_content": accepted, "result_accept_content": accepted, "result_serializer": NAME})
    if settings.encryption != "off":
        # Messages of protocol 1 have no names in their headers.
        versions.put(app, {"task_serializer": NAME, "task_protocol": 2})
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
        with belonging_to(TASK, name, task_id):
            options |= {"serializer": NAME, "argsrepr": MASK, "kwargsrepr": MASK}
            return send(name, args, kwargs, countdown, eta, task_id, *more, **options)

    app.send_task = send_task


class BindingConsumer(bootsteps.Step):  # type: ignore[misc]
    """Opens the body of a message only as that of the task that its headers name."""

    def __init__(self, consumer: Any, **_: Any) -> None:
        """Come between the broker and the worker."""
        super().__init__(consumer)
        create_task_handler = consumer.create_task_handler

        def create_binding_handler() -> Callable[[Any], Any]:
            handle = create_task_handler()

            def open_and_handle(message: Any) -> Any:
                with belonging_to(TASK, message.headers.get("task"), message.headers.get("id")):
                    return handle(message)

            return open_and_handle

        consumer.create_task_handler = create_binding_handler


def _bind_results(app: Celery) -> None:
    """Let the result backends of an application seal and open each result as its task's."""
    get_backend = app._get_backend
    app._get_backend = lambda: _bound(get_backend())


def _bound(backend: Any) -> Any:
    kind = type(backend)
    backend.__class__ = type(kind.__name__, (BindingBackend, kind), {})
    # What Redis tells who waits names its task itself, and can arrive while a task is sent or a result is stored.
    consumer: Any = getattr(backend, "result_consumer", None)
    if hasattr(consumer, "_decode_result"):
        decode = consumer._decode_result
        consumer._decode_result = lambda stored: Context().run(decode, stored)
    return backend


def _unpickled(*arguments: Any) -> Any:
    return _bound(unpickle_backend(*arguments))


class BindingBackend:
    """The part of a result backend that binds; it comes before any of Celery's."""

    def __reduce__(self, *arguments: Any) -> Any:
        """Name Celery's class, as that of this one is in no module; who pickles a result pickles its backend."""
        reduced: Any = super().__reduce__(*arguments)
        kind, *rest = reduced[1]
        return _unpickled, (kind.__mro__[2], *rest)

    def store_result(self, task_id: Any, *arguments: Any, **options: Any) -> Any:
        """Store a state or a result."""
        with belonging_to(RESULT, task_id):
            return super().store_result(task_id, *arguments, **options)  # type: ignore[misc]

    def _get_task_meta_for(self, task_id: Any) -> Any:
        with belonging_to(RESULT, task_id):
            return super()._get_task_meta_for(task_id)  # type: ignore[misc]

    def _mget_to_results(self, values: Any, keys: Any, *arguments: Any) -> dict[str, Any]:
        found: dict[str, Any] = {}
        if isinstance(values, Mapping):
            keys, values = [self._strip_prefix(key) for key in values], values.values()  # type: ignore[attr-defined]
        for task_id, value in zip(keys, values, strict=True):
            with belonging_to(RESULT, task_id):
                found |= super()._mget_to_results([value], [task_id], *arguments)  # type: ignore[misc]
        return found

    def save_group(self, group_id: Any, *arguments: Any) -> Any:
        """Store which tasks a group has."""
        with belonging_to(GROUP, group_id):
            return super().save_group(group_id, *arguments)  # type: ignore[misc]

    def restore_group(self, group_id: Any, *arguments: Any, **options: Any) -> Any:
        """Return which tasks a group has."""
        with belonging_to(GROUP, group_id):
            return super().restore_group(group_id, *arguments, **options)  # type: ignore[misc]

    def apply_chord(self, header_result_args: Any, *arguments: Any, **options: Any) -> Any:
        """Store which tasks a chord has."""
        with belonging_to(GROUP, header_result_args[0]):
            return super().apply_chord(header_result_args, *arguments, **options)  # type: ignore[misc]

    def on_chord_part_return(self, request: Any, *arguments: Any, **options: Any) -> Any:
        """Store the result of a part of a chord for its body, or make its body of all of them."""
        with belonging_to(CHORD, request.group):
            return super().on_chord_part_return(request, *arguments, **options)  # type: ignore[misc]


def _hide_arguments(app: Celery, encrypted: bool) -> None:
    app.events.dispatcher_cls = DiscreetDispatcher
    # Cached if the application used it while it was imported.
    vars(app.events).pop("Dispatcher", None)
    mailbox.change(app, node_cls=DiscreetNode if encrypted else MonitorDiscreetNode)


def _hidden(fields: Mapping[str, Any], names: frozenset[str]) -> dict[str, Any]:
    return {name: MASK if name in names else value for name, value in fields.items()}


class DiscreetDispatcher(EventDispatcher):  # type: ignore[misc]
    """Sends events about tasks without their arguments and results."""

    def send(self, type: str, **fields: Any) -> Any:
        """Send an event."""
        return super().send(type, **(_hidden(fields, IN_EVENTS) if type.startswith("task-") else fields))

    def publish(self, type: str, fields: dict[str, Any], producer: Any, **options: Any) -> Any:
        """Send an event with a producer of the caller's."""
        return super().publish(type, _hidden(fields, IN_EVENTS) if type.startswith("task-") else fields, producer, **options)


class DiscreetNode(Node):
    """Answers remote control without arguments of tasks: `inspect active`, `reserved`, `scheduled`, `query_task`, `conf`."""

    def reply(self, data: Any, *args: Any, **options: Any) -> None:
        """Send a reply."""
        super().reply(_without_arguments(data), *args, **options)  # type: ignore[no-untyped-call]


class MonitorDiscreetNode(DiscreetNode):
    """Hides arguments from monitoring clients only. The application's processes can read them in the broker anyway."""

    def reply(self, data: Any, *args: Any, **options: Any) -> None:
        """Send a reply."""
        own: Any = self.mailbox
        reply: Any = Node.reply if options.get("exchange") == own.reply_exchange.name else DiscreetNode.reply
        reply(self, data, *args, **options)


def _without_arguments(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {name: MASK if name in IN_REPLIES else _without_arguments(item) for name, item in value.items()}
    return [_without_arguments(item) for item in value] if isinstance(value, list | tuple) else value


class DiscreetConsumer(bootsteps.Step):  # type: ignore[misc]
    """Hides the arguments that other producers show in headers."""

    def __init__(self, consumer: Any, **_: Any) -> None:
        """Come between the broker and the worker."""
        super().__init__(consumer)
        create_task_handler, on_decode_error = consumer.create_task_handler, consumer.on_decode_error
        consumer.create_task_handler = lambda: _after_hiding(create_task_handler())
        consumer.on_decode_error = _after_hiding(on_decode_error)


def _after_hiding(handle: Callable[..., Any]) -> Callable[..., Any]:
    def hide_and_handle(message: Any, *args: Any) -> Any:
        message.headers = _hidden(message.headers, IN_HEADERS)
        return handle(message, *args)

    return hide_and_handle
