"""Encrypts and decrypts data with AES-256-GCM, and binds each ciphertext to its task, result, group, chord or dead letter."""

from __future__ import annotations

import base64
import hashlib
import os
import secrets
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import TYPE_CHECKING, NamedTuple

from kombu.exceptions import DecodeError
from kombu.utils import json

from celery_platform._compat import extras
from celery_platform._core import layout
from celery_platform._core.context import assigned
from celery_platform.settings import KEY_SIZE, parse_keys

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM


#: The first byte of the format: version, key ID, label, nonce, ciphertext with its tag.
VERSION = layout.BOUND_CIPHERTEXT
KEY_ID_SIZE = layout.KEY_ID_SIZE
#: Bytes of a label, which is the SHA-256 of the ciphertext's subject.
LABEL_SIZE = 32
#: Bytes of a nonce. NIST SP 800-38D, 8.2 and 8.3: 96 random bits, for at most 2^32 encryptions with one key.
NONCE_SIZE = 12
HEADER_SIZE = len(VERSION) + KEY_ID_SIZE + LABEL_SIZE

#: The kinds of subject. A subject is one of these, followed by names and IDs.
TASK, RESULT, GROUP, CHORD, DEAD_LETTER = "task", "result", "group", "chord", "dead letter"
PERIODIC_TASK = "periodic task"
#: The current subject. If it is None, any label is accepted: a pool process only gets data that its worker has verified.
_subject: ContextVar[tuple[object, ...] | None] = ContextVar("subject", default=None)


def generate_key() -> str:
    """Return a new key for the credential `encryption_keys`: 32 random bytes in base64url, 44 characters."""
    return base64.urlsafe_b64encode(secrets.token_bytes(KEY_SIZE)).decode()


def bound_to(*subject: object) -> AbstractContextManager[None]:
    """Bind all encryption and decryption within the block to a subject."""
    return assigned(_subject, subject)


def _current_label() -> bytes | None:
    subject = _subject.get()
    if subject is None:
        return None
    return hashlib.sha256(json.dumps([str(part) for part in subject]).encode()).digest()


class Key(NamedTuple):
    """An AES-256-GCM key and its ID. The ID is the first 8 bytes of the key's SHA-256, and is stored with each ciphertext."""

    id: bytes
    cipher: AESGCM


class KeyRing:
    """A service's keys. The first key encrypts, and all keys decrypt.

    Args:
        text: One key per line: 32 bytes in base64url, optionally followed by a space and a comment.

    Raises:
        ValueError: if there is no key, or a line is not a valid key.
        BadSettings: if the installed version of cryptography is not supported.
    """

    def __init__(self, text: str) -> None:
        extras.require("encryption", "Encryption")
        # Imported here, because the package is needed only with encryption.
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        keys = [Key(hashlib.sha256(key).digest()[:KEY_ID_SIZE], AESGCM(key)) for key in parse_keys(text)]
        self.first = keys[0]
        self.ciphers = dict(keys)

    def seal(self, text: bytes) -> bytes:
        """Encrypt data with the first key."""
        header, nonce = VERSION + self.first.id + (_current_label() or bytes(LABEL_SIZE)), os.urandom(NONCE_SIZE)
        return header + nonce + self.first.cipher.encrypt(nonce, text, header)

    def open(self, sealed: bytes) -> bytes:
        """Decrypt data.

        Raises:
            DecodeError: if the key is not in this ring, the data was modified, or it is bound to another subject.
        """
        from cryptography.exceptions import InvalidTag

        size = HEADER_SIZE if sealed.startswith(VERSION) else HEADER_SIZE - LABEL_SIZE
        header, nonce, ciphertext = sealed[:size], sealed[size:][:NONCE_SIZE], sealed[size + NONCE_SIZE :]
        key_id, label = header[len(VERSION) :][:KEY_ID_SIZE], header[len(VERSION) + KEY_ID_SIZE :]
        if key_id not in self.ciphers:
            raise DecodeError(f"the data is encrypted with key {key_id.hex()}, which is not in the encryption_keys credential")
        try:
            text = self.ciphers[key_id].decrypt(nonce, ciphertext, header)
        # A truncated nonce or tag raises ValueError.
        except (InvalidTag, ValueError) as error:
            raise DecodeError(f"decryption with key {key_id.hex()} failed: the data is damaged or forged") from error
        if label and label != (_current_label() or label):
            raise DecodeError("the data was encrypted for a different task or result")
        return text
