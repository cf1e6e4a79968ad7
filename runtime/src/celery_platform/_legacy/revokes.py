"""Reads the revokes that workers of 0.9.0 and earlier stored: in a file each, and as digests in Redis for scheduled tasks."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from kombu.utils import json

from celery_platform._core.revoke_rules import CREATED_HEADER, stamps_of

#: The sorted set of digests. It expires a day after the last scheduled task.
DIGESTS = "revoked:scheduled"


class Digests:
    """The digests of revoked task IDs, and of `[header, stamp]` pairs."""

    def __init__(self) -> None:
        self._digests: set[bytes] = set()

    def read(self, client: Any, prefix: str) -> None:
        """Read the digests from Redis. Raises redis.RedisError."""
        self._digests = set(client.zrange(prefix + DIGESTS, 0, -1))

    def match(self, headers: Mapping[str, Any]) -> bool:
        """Return whether a task is revoked. A task with a date was sent after the upgrade, and so after the revoke."""
        if not self._digests or CREATED_HEADER in headers:
            return False
        entries = headers.get("id"), *stamps_of(headers)
        return any(hashlib.sha256(json.dumps(entry, sort_keys=True).encode()).digest()[:16] in self._digests for entry in entries)


def saved_revokes(directory: Path, worker: str) -> list[tuple[str, float]]:
    """Return the revokes in a worker's file, each with the time of its last change. The file stays for a rollback. Raises OSError."""
    path = directory / f"revoked-{worker}"
    if not path.exists():
        return []
    modified = path.stat().st_mtime
    return [(line, modified) for line in path.read_text(errors="replace").splitlines()]
