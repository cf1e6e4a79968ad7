"""Persists revokes, so that a revoked task that is still queued does not run after its worker restarts.

Celery keeps revokes in the memory of its workers. A starting worker fetches them from the others (mingle), so they are lost when the
only worker restarts, or when all restart during a deploy. `--statedb` is written only on a clean shutdown, and omits stamps. Here each
worker appends a revoke to its own file in its state directory before it replies, and reads that file at start, so revokes survive
SIGKILL. A worker without a state directory (STATE_DIRECTORY, systemd.exec(5)) does not persist them. A revoke that is sent while no
worker is running is lost.

A worker that starts or reconnects still fetches the revokes that it missed from the others. Celery uses the `hello` command, which also
sends them revokes. Here the worker only reads, and accepts only task IDs from the replies.
"""

from __future__ import annotations

import functools
import inspect
import logging
import os
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote
from uuid import UUID

from celery import signals
from celery.worker import control, state
from kombu.utils import json
from kombu.utils.functional import maybe_list

from celery_platform._core import patches
from celery_platform._core.messages import MALFORMED_ERRORS

if TYPE_CHECKING:
    from celery.worker.consumer import Consumer

logger = logging.getLogger("celery_platform.revokes")


#: Maximum characters of a persisted revoke. A task ID has at most 255, the limit of the AMQP property correlation_id.
MAX_ENTRY_LENGTH = 512


class RevokeLog:
    """A file with one revoke per line, in JSON: a task ID, or a header and its stamp, such as `["order", "7"]`.

    It has at most twice as many lines as a worker remembers revokes (REVOKES_MAX), each of up to MAX_ENTRY_LENGTH characters.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.added = 0

    def load(self) -> list[Any]:
        """Return the revokes, oldest first, and compact the file to the number that a worker remembers (REVOKES_MAX).

        Raises:
            OSError: if the file cannot be read or written.
        """
        if not self.path.exists():
            return []
        lines = list(dict.fromkeys(line for line in self.path.read_text(errors="replace").splitlines() if _parse_entry(line)))
        lines = lines[-state.REVOKES_MAX :]
        temporary = self.path.with_name(f"{self.path.name}.new")
        temporary.write_text("".join(f"{line}\n" for line in lines))
        temporary.replace(self.path)
        return [_parse_entry(line) for line in lines]

    def append(self, entries: Iterable[object]) -> None:
        """Append revokes to the file and flush them to disk. Entries longer than MAX_ENTRY_LENGTH are skipped.

        Raises:
            OSError: if the file cannot be written.
        """
        lines = [line for line in map(json.dumps, entries) if len(line) <= MAX_ENTRY_LENGTH]
        with self.path.open("a") as file:
            file.write("".join(f"{line}\n" for line in lines))
            file.flush()
            os.fsync(file.fileno())
        self.added += len(lines)
        if self.added > state.REVOKES_MAX:
            self.load()
            self.added = 0


def _parse_entry(line: str) -> Any:
    """Return the revoke in a line, or None if the line is invalid. A power failure can truncate the file."""
    try:
        entry = json.loads(line)
    except MALFORMED_ERRORS:
        return None
    is_valid = isinstance(entry, str | int | UUID) or (isinstance(entry, list) and len(entry) == 2 and isinstance(entry[0], str))
    return entry if is_valid else None


def stamp_pairs(headers: Any) -> list[Any]:
    """Return a `[header, stamp]` pair for each stamp in a mapping, or in the command line's list of `header=stamp`."""
    mapping = headers if isinstance(headers, Mapping) else dict(header.split("=")[:2] for header in headers)
    return [[header, stamp] for header, stamps in mapping.items() for stamp in maybe_list(stamps) or ()]


def install() -> None:
    """Make the worker of this process persist its revokes, and fetch those of other workers."""
    patches.MINGLE_SYNC.apply(lambda _: fetch_revokes)
    directory = os.environ.get("STATE_DIRECTORY", "").partition(":")[0]
    if directory:
        signals.worker_init.connect(
            lambda sender, **_: persist_revokes(Path(directory, f"revoked-{quote(sender.hostname, safe='@')}")), weak=False
        )


def fetch_revokes(_: object, consumer: Consumer) -> None:
    """Fetch the revoked IDs from the other workers. This replaces `Mingle.sync`, which runs before the worker consumes tasks."""
    try:
        replies = consumer.app.control.inspect(timeout=1.0, connection=consumer.connection).revoked() or {}
    except consumer.connection_errors:
        raise
    except Exception as error:
        logger.warning("Cannot fetch the revoked tasks from other workers: %s: %s", type(error).__name__, error)
        return
    for ids in replies.values():
        if isinstance(ids, list):
            state.revoked.update(
                [id for id in ids[: state.REVOKES_MAX] if isinstance(id, str | int | UUID) and len(str(id)) <= MAX_ENTRY_LENGTH]
            )


def persist_revokes(path: Path) -> None:
    """Load the saved revokes from a file, and append future revokes to it."""
    revokes = RevokeLog(path)
    try:
        saved = revokes.load()
    except OSError as error:
        logger.error("Cannot load the saved list of revoked tasks, so they may run: %s", error)
        saved = []
    state.revoked.update([entry for entry in saved if not isinstance(entry, list)])
    for header, stamp in (entry for entry in saved if isinstance(entry, list)):
        state.revoked_stamps.setdefault(header, []).append(stamp)

    def save(entries: list[object]) -> None:
        try:
            revokes.append(entries)
        except OSError as error:
            logger.error("Cannot save the list of revoked tasks, so it will be lost when this worker stops: %s", error)

    def save_ids(task_id: Any, **_: object) -> None:
        save([id if isinstance(id, int | UUID) else str(id) for id in set(maybe_list(task_id) or ())])

    _before_command("revoke", save_ids)
    _before_command("terminate", save_ids)
    _before_command("revoke_by_stamped_headers", lambda headers, **_: save(stamp_pairs(headers)))


def _before_command(name: str, function: Callable[..., None]) -> None:
    """Register a control command again, so that it first calls a function with the same arguments."""
    command = control.Panel.data[name]

    @control.Panel.register(name=name, **control.Panel.meta[name]._asdict())  # type: ignore[untyped-decorator]
    @functools.wraps(command)
    def call_both(worker: object, *args: Any, **kwargs: Any) -> Any:
        function(**inspect.signature(command).bind(worker, *args, **kwargs).arguments)
        return command(worker, *args, **kwargs)
