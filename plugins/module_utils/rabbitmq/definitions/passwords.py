"""RabbitMQ's password hashes (rabbitmq.com/docs/passwords, "Computing Password Hash")."""

from __future__ import annotations

import base64
import hashlib
import hmac
import secrets

from .objects import Item

HASHING = "rabbit_password_hashing_sha256"
SALT_BYTES = 4


def hashed(password: str, salt: bytes | None = None) -> str:
    """Return base64(salt + SHA-256(salt + password)). The default salt is random."""
    salt = salt or secrets.token_bytes(SALT_BYTES)
    return base64.b64encode(salt + hashlib.sha256(salt + password.encode()).digest()).decode()


def has_password(user: Item, password: str) -> bool:
    """Return whether an exported user has this password."""
    if user.get("hashing_algorithm") != HASHING:
        return False
    stored = user.get("password_hash") or ""
    salt = base64.b64decode(stored)[:SALT_BYTES]
    return hmac.compare_digest(stored, hashed(password, salt))
