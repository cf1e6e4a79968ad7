"""Reads the revokes that workers of 0.9.0 and earlier stored: in a file each, and as digests in Redis for scheduled tasks."""

from __future__ import annotations

import hashlib
import logging
import os
from pathlib import Path
from typing import Any
from urllib.parse import quote

from kombu.utils import json

logger = logging.getLogger("celery_platform.revokes")

#: The sorted set of digests. It expires a day after the last scheduled task.
DIGESTS = "revoked:scheduled"


def scheduled_digests(client: Any, prefix: str) -> set[bytes]:
    """Return the digests in Redis. Raises redis.RedisError."""
    return set(client.zrange(prefix + DIGESTS, 0, -1))


def digest(entry: object) -> bytes:
    """Return the digest of a task ID, or of a `[header, stamp]` pair."""
    return hashlib.sha256(json.dumps(entry, sort_keys=True).encode()).digest()[:16]


class RevokeFile:
    """A worker's file with one revoke per line. It stays for a rollback, so a second file records that it was imported."""

    def __init__(self, hostname: str) -> None:
        directory = os.environ.get("STATE_DIRECTORY", "").partition(":")[0]
        self._path = Path(directory, f"revoked-{quote(hostname, safe='@')}")
        self._marker = self._path.with_name(f"imported-{self._path.name}")
        self._is_pending = bool(directory) and _modified(self._path) > _modified(self._marker)

    def read(self) -> list[str]:
        """Return the lines, unless they were imported. A power failure may have truncated the last."""
        if not self._is_pending:
            return []
        try:
            return self._path.read_text(errors="replace").splitlines()
        except OSError as error:
            logger.error("Cannot read the saved list of revoked tasks, so they may run: %s", error)
            self._is_pending = False
            return []

    def mark_imported(self) -> None:
        """Record that the broker has the revokes."""
        if not self._is_pending:
            return
        try:
            self._marker.touch()
        except OSError as error:
            logger.warning("The revokes in %s will be imported again: %s", self._path, error)


def _modified(path: Path) -> float:
    try:
        return path.stat().st_mtime
    except OSError:
        return 0
