"""Reads the revokes that workers of 0.9.0 and earlier stored: in a file each, and as digests in Redis for scheduled tasks."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Any

from kombu.utils import json

#: The sorted set of digests. It expires a day after the last scheduled task.
DIGESTS = "revoked:scheduled"


def scheduled_digests(client: Any, prefix: str) -> set[bytes]:
    """Return the digests in Redis. Raises redis.RedisError."""
    return set(client.zrange(prefix + DIGESTS, 0, -1))


def digest(entry: object) -> bytes:
    """Return the digest of a task ID, or of a `[header, stamp]` pair."""
    return hashlib.sha256(json.dumps(entry, sort_keys=True).encode()).digest()[:16]


def saved_revokes(directory: Path, worker: str) -> list[tuple[str, float]]:
    """Return the revokes in a worker's file, each with the time of its last change. The file stays for a rollback. Raises OSError."""
    path = directory / f"revoked-{worker}"
    if not path.exists():
        return []
    modified = path.stat().st_mtime
    return [(line, modified) for line in path.read_text(errors="replace").splitlines()]
