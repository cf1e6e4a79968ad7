"""DOCSTRING."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable
from dataclasses import asdict, replace
from datetime import UTC, datetime
from typing import Protocol

from celery import Celery
from kombu import serialization
from kombu.utils import json

from celery_platform._brokers import broadcast
from celery_platform._brokers.routing import DIRECT_SUFFIX
from celery_platform._core.messages import MAX_ERROR_LENGTH, MAX_TRACEBACK_LENGTH, shortened, storable, validate_fields
from celery_platform._dead_letters.model import (
    LETTER_SCHEMA,
    ORIGINAL_SCHEMA,
    PARKED_HEADER,
    REASONS,
    UNREADABLE_LETTER,
    DeadLetter,
    Letters,
    Original,
)
from celery_platform._serialization.keyring import DEAD_LETTER, bound_to

logger = logging.getLogger("celery_platform.dead_letters")

#: Characters of the error and of the traceback in that header, which shares one frame with all others.
MAX_PARKED_ERROR_LENGTH = 2000


class Store(Protocol):
    """Where dead letters are. Their ids are those that `list` tells (names_of).

    Every method raises the errors of kombu and its drivers if the broker is away.
    """

    #: Seconds for which dead letters are kept.
    expire: int

    @property
    def least_delay(self) -> float:
        """Seconds until its time from which on a task waits in the broker; infinite if workers have to wait for it."""

    def add(self, letter: DeadLetter) -> None:
        """Keep a dead letter; return once the broker has it."""

    def parked(self, letter: DeadLetter) -> Original:
        """Return the message of a dead letter that cannot be kept now, marked so that a worker tries that again instead of running it."""

    def unparked(self, original: Original) -> DeadLetter:
        """Return the dead letter of such a message; raise one of UNREADABLE if its mark is damaged."""

    def list(self) -> Letters:
        """Return all, each message once, the oldest first."""

    def get(self, id: str) -> DeadLetter | None:
        """Return one, or None."""

    def remove(self, ids: Iterable[str]) -> int:
        """Forget some; return how many there were."""

    def replay(self, ids: Iterable[str]) -> int:
        """Put the messages of some back on their queues, then forget these; return how many there were that can be read.

        It can be interrupted at any point: that may run a task twice, it does not lose one. A dead letter is logged and kept
        if the broker refuses its message, or if its queue is no longer declared.
        """

    def send(self, original: Original, delay: float = 0) -> None:
        """Put a message on its queue, behind the others, or let it come there after so many seconds; return once the broker has it."""


def _with_short_error(letter: DeadLetter, message: int, traceback: int) -> DeadLetter:
    return replace(
        letter, message=shortened(letter.message, message), traceback=letter.traceback and shortened(letter.traceback, traceback)
    )


class DocumentStore:
    """Dead letters as text. What an exception says is encoded, and so encrypted, as results are."""

    def __init__(self, app: Celery) -> None:
        self.app = app

    def parked(self, letter: DeadLetter) -> Original:
        """See Store."""
        empty = replace(letter.original, body=b"", headers={}, properties={})
        mark = self.write(replace(_with_short_error(letter, MAX_PARKED_ERROR_LENGTH, MAX_PARKED_ERROR_LENGTH), original=empty))
        return replace(letter.original, headers=letter.original.headers | {PARKED_HEADER: mark})

    def unparked(self, original: Original) -> DeadLetter:
        """See Store."""
        # Any sender can write this header.
        letter = self.read(original.headers[PARKED_HEADER])
        if letter.reason not in REASONS:
            raise ValueError("The postponed dead letter has an unknown failure reason")
        letter = replace(letter, id=storable(letter.id), task=storable(letter.task))
        return replace(letter, original=original.without(PARKED_HEADER), failed=min(letter.failed, time.time()))

    def _replayable(self, letter: DeadLetter) -> bool:
        if letter.reason == UNREADABLE_LETTER:
            logger.error("Cannot replay dead letter %r because it is unreadable, so it remains stored.", letter.id)
            return False
        to_workers = letter.original.exchange == broadcast.EXCHANGE or letter.original.queue.endswith(DIRECT_SUFFIX)
        if letter.original.queue not in self.app.amqp.queues and not to_workers:
            text = "Cannot replay dead letter %r, so it remains stored: no worker reads the queue %r. Declare that queue again first."
            logger.error(text, letter.id, letter.original.queue)
            return False
        return True

    def write(self, letter: DeadLetter) -> str:
        fields = asdict(_with_short_error(letter, MAX_ERROR_LENGTH, MAX_TRACEBACK_LENGTH))
        said = {name: fields.pop(name) for name in ("message", "traceback")}
        with bound_to(DEAD_LETTER, letter.id):
            return str(json.dumps(fields | {"said": serialization.dumps(said, serializer=self.app.conf.result_serializer)}))

    def read(self, text: bytes | str) -> DeadLetter:
        """Return the dead letter in a document.

        Raises:
            one of UNREADABLE: if there is none in it.
        """
        fields = json.loads(text)
        content_type, encoding, said = fields.pop("said")
        original = Original(**fields.pop("original"))
        try:
            accept = serialization.prepare_accept_content(self.app.conf.result_accept_content or self.app.conf.accept_content)
            with bound_to(DEAD_LETTER, fields["id"]):
                fields |= serialization.loads(said, content_type, encoding, accept=accept)
        except Exception as error:
            # Without its key, say. The message itself can still be replayed.
            fields |= {"message": f"cannot be decoded: {type(error).__name__}", "traceback": None}
        validate_fields(fields, LETTER_SCHEMA)
        validate_fields(vars(original), ORIGINAL_SCHEMA)
        # As they are shown.
        _ = datetime.fromtimestamp(fields["received"], UTC), datetime.fromtimestamp(fields["failed"], UTC)
        return DeadLetter(original=original, **fields)
