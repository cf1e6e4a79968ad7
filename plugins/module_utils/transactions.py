"""Keep the last working version of a service's files until the service runs with the new ones.

The saved versions are on disk, so a run can roll back the changes of an earlier run that was interrupted.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from urllib.parse import quote, unquote

#: One directory for each open transaction. Only root can enter it, because saved files contain secrets.
TRANSACTIONS = "/var/lib/celery-platform/transactions"


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _copy(source: Path, partial: Path, target: Path) -> None:
    """Copy a file or link atomically, with its owner, mode and modification time."""
    partial.unlink(missing_ok=True)
    status = source.lstat()
    if source.is_symlink():
        partial.symlink_to(os.readlink(source))
        os.chown(partial, status.st_uid, status.st_gid, follow_symlinks=False)
    else:
        # A service's account may own either directory, so neither path is followed if it becomes a link.
        with (
            open(os.open(source, os.O_RDONLY | os.O_NOFOLLOW), "rb") as old,
            open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as new,
        ):
            shutil.copyfileobj(old, new)
            new.flush()
            os.fchown(new.fileno(), status.st_uid, status.st_gid)
            os.fchmod(new.fileno(), status.st_mode & 0o7777)
            os.utime(new.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))
            os.fsync(new.fileno())
    partial.rename(target)
    _sync(target.parent)


class Transaction:
    """Changes to files and links that can be rolled back together. All methods raise OSError if the disk fails."""

    def __init__(self, name: str) -> None:
        self._directory = Path(TRANSACTIONS, name)
        self._replaced = self._directory / "replaced"
        self._created = self._directory / "created"

    def save(self, path: str) -> None:
        """Record a path before it is changed. The oldest version is kept; directories are not recorded."""
        source = Path(path)
        if path in self.pending() or (source.is_dir() and not source.is_symlink()):
            return
        self._directory.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        for directory in (self._replaced, self._created):
            directory.mkdir(parents=True, exist_ok=True)
        if os.path.lexists(source):
            _copy(source, self._directory / "partial", self._replaced / quote(path, safe=""))
        else:
            (self._created / quote(path, safe="")).touch()

    def pending(self) -> list[str]:
        """Return the paths that have changed since the last commit."""
        return sorted(unquote(entry.name) for entry in self._directory.glob("*/*"))

    def commit(self) -> None:
        """Discard the saved versions."""
        # Renamed first: an interrupted commit must not leave some files to be rolled back without the others.
        discarded = self._directory.with_name(f".{self._directory.name}")
        shutil.rmtree(discarded, ignore_errors=True)
        if self._directory.exists():
            self._directory.rename(discarded)
            shutil.rmtree(discarded)

    def rollback(self) -> list[str]:
        """Restore the saved versions, remove the files that were created, and return their paths."""
        paths = self.pending()
        for path in paths:
            target, saved = Path(path), self._replaced / quote(path, safe="")
            if os.path.lexists(saved):
                target.parent.mkdir(parents=True, exist_ok=True)
                _copy(saved, target.with_name(f".{target.name}.dpkg-new"), target)
            else:
                target.unlink(missing_ok=True)
        self.commit()
        return paths
