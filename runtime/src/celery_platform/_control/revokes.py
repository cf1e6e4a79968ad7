"""Keeps what is revoked, so that a revoked task that waits does not run after a restart of its worker.

Celery knows revokes in the memory of its workers. One that starts asks the others (mingle), but the only one, or all when
a release is deployed, forget them; `--statedb` is written at a clean end only, without stamps. Here each worker adds them
to a file of its own in its state directory at once, before it answers, and reads them when it starts: also after SIGKILL.
A worker without a state directory (STATE_DIRECTORY, systemd.exec(5)) forgets them. A revoke that is sent while no worker
runs reaches nobody.

One that starts, or finds its broker again, still asks the others for what was revoked meanwhile. Celery does so by a command
that also tells them what to revoke (`hello`); here it only reads, and takes ids alone from the answers.
"""

from __future__ import annotations

import functools
import inspect
import logging
import os
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote
from uuid import UUID

from celery import Celery, signals
from celery.worker import control, state
from kombu.utils import json
from kombu.utils.functional import maybe_list

from celery_platform._core import patches
from celery_platform._core.messages import MALFORMED_ERRORS
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.revokes")


#: Characters of a revoke that is kept. Ids of tasks have 255 at most, as the AMQP property correlation_id (a short string) has.
MAX_ENTRY_LENGTH = 512


class RevokeLog:
    """A file with a revoke a line, in JSON: the id of a task, or a header and the stamp in it, `["order", "7"]`.

    It has at most twice as many lines as a worker remembers revokes (REVOKES_MAX), each of LONGEST characters.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.added = 0

    def load(self) -> list[Any]:
        """Return what is revoked, the oldest first, and leave in the file no more than a worker remembers (REVOKES_MAX).

        Raises:
            OSError: if the file cannot be read or written.
        """
        if not self.path.exists():
            return []
        lines = list(dict.fromkeys(line for line in self.path.read_text(errors="replace").splitlines() if _entry(line)))
        lines = lines[-state.REVOKES_MAX :]
        temporary = self.path.with_name(f"{self.path.name}.new")
        temporary.write_text("".join(f"{line}\n" for line in lines))
        temporary.replace(self.path)
        return [_entry(line) for line in lines]

    def append(self, entries: Iterable[Any]) -> None:
        """Add revokes to the file, and see that they are on the disk; those that are too long are left out.

        Raises:
            OSError: if that fails.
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


def _entry(line: str) -> Any:
    """Return the revoke in a line, or None if there is none in it: a file may be cut where a host was switched off."""
    try:
        entry = json.loads(line)
    except MALFORMED_ERRORS:
        return None
    fits = isinstance(entry, str | int | UUID) or (isinstance(entry, list) and len(entry) == 2 and isinstance(entry[0], str))
    return entry if fits else None


def stamp_pairs(headers: Any) -> list[Any]:
    """Return a `[header, stamp]` pair for each stamp in a mapping, or in the command line's list of `header=stamp`."""
    mapping = headers if isinstance(headers, Mapping) else dict(header.split("=")[:2] for header in headers)
    return [[header, stamp] for header, stamps in mapping.items() for stamp in maybe_list(stamps) or ()]


def install(app: Celery, settings: Settings) -> None:
    """Let the worker of this process keep its revokes."""
    patches.MINGLE_SYNC.apply(lambda _: fetch_revokes)
    folder = os.environ.get("STATE_DIRECTORY", "").partition(":")[0]
    if folder:
        signals.worker_init.connect(
            lambda sender, **_: persist_revokes(Path(folder, f"revoked-{quote(sender.hostname, safe='@')}")), weak=False
        )


def fetch_revokes(_: Any, consumer: Any) -> None:
    """Learn from the other workers what is revoked: a step of a worker's consumer, before it takes tasks."""
    try:
        answers = consumer.app.control.inspect(timeout=1.0, connection=consumer.connection).revoked() or {}
    except consumer.connection_errors:
        raise
    except Exception as error:
        logger.warning("Cannot fetch the revoked tasks from other workers: %s: %s", type(error).__name__, error)
        return
    for ids in answers.values():
        if isinstance(ids, list):
            state.revoked.update(
                [id for id in ids[: state.REVOKES_MAX] if isinstance(id, str | int | UUID) and len(str(id)) <= MAX_ENTRY_LENGTH]
            )


def persist_revokes(path: Path) -> None:
    """Read what was revoked before, and keep in the same file what is revoked from now on."""
    revokes = RevokeLog(path)
    try:
        known = revokes.load()
    except OSError as error:
        logger.error("Cannot load the saved list of revoked tasks, so they may run: %s", error)
        known = []
    state.revoked.update([entry for entry in known if not isinstance(entry, list)])
    for header, stamp in (entry for entry in known if isinstance(entry, list)):
        state.revoked_stamps.setdefault(header, []).append(stamp)

    def keep(entries: list[Any]) -> None:
        try:
            revokes.append(entries)
        except OSError as error:
            logger.error("Cannot save the list of revoked tasks, so it will be lost when this worker stops: %s", error)

    def save_ids(task_id: Any, **_: object) -> None:
        keep([id if isinstance(id, int | UUID) else str(id) for id in set(maybe_list(task_id) or ())])

    _before_command("revoke", save_ids)
    _before_command("terminate", save_ids)
    _before_command("revoke_by_stamped_headers", lambda headers, **_: keep(stamp_pairs(headers)))


def _before_command(name: str, function: Callable[..., None]) -> None:
    """Register a control command again, so that it first calls a function with the same arguments."""
    command = control.Panel.data[name]

    @control.Panel.register(name=name, **control.Panel.meta[name]._asdict())  # type: ignore[untyped-decorator]
    @functools.wraps(command)
    def call_both(worker: Any, *args: Any, **kwargs: Any) -> Any:
        function(**inspect.signature(command).bind(worker, *args, **kwargs).arguments)
        return command(worker, *args, **kwargs)
