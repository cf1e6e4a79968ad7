"""DOCSTRING."""

from __future__ import annotations

import base64
import hashlib
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, NamedTuple

from kombu.exceptions import DecodeError
from kombu.utils import json

from celery_platform.settings import KEY_SIZE, parse_keys

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM


#: A sealed text: version, key id, label, nonce, ciphertext with its tag. No JSON begins with a version's byte (RFC 8259, 2).
VERSION = b"\x02"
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


def generate_key() -> str:
    """Return a new key for the credential `encryption_keys`: 32 random bytes in base64url, 44 characters."""
    return base64.urlsafe_b64encode(secrets.token_bytes(KEY_SIZE)).decode()


@contextmanager
def bound_to(*subject: object) -> Iterator[None]:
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

        keys = [Key(hashlib.sha256(key).digest()[:KEY_ID_SIZE], AESGCM(key)) for key in parse_keys(text)]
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
