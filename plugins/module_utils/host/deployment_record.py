"""The files that tie a host to a deployment.

The marker is world-readable, because hosts outside a deployment are inspected without root. Its first line is the deployment ID, and
the other lines are the host's inventory names. The record, `<marker>.json`, describes the inventory and is readable only by root.

A run that is limited to new hosts reads the ID from up to three other hosts. If it finds none without asking all hosts, it creates a
provisional ID. So does a role in a user's own play. A later deploy replaces a provisional ID, and keeps its backups.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from typing import Any

MARKER = "/etc/celery-platform-deployment"
ID = re.compile(r"[0-9a-f]{12}")
MAX_BYTES = 1024**2


@dataclass(frozen=True)
class Record:
    """A deployment, and the inventory that last deployed it."""

    id: str
    #: Seconds since the epoch.
    created: int
    #: The ID was created without asking every host, so the deployment may already have had another ID.
    provisional: bool = False
    #: Provisional IDs that this ID has replaced.
    former: list[str] = field(default_factory=list)
    #: Inventory sources, relative to their repository.
    sources: list[str] = field(default_factory=list)
    members: list[str] = field(default_factory=list)
    #: Former members that may still have services.
    departed: list[str] = field(default_factory=list)
    applications: list[str] = field(default_factory=list)
    #: Short checksums of passwords, by variable.
    vault: dict[str, str] = field(default_factory=dict)
    #: The inventory names of the host that stores the record.
    names: list[str] = field(default_factory=list)

    @classmethod
    def parse(cls, data: Any) -> Record:
        """Validate a record from a host or a file, ignoring unknown keys. Raises ValueError if it is invalid."""
        if not isinstance(data, dict):
            raise ValueError("it is not a JSON object")
        empty = cls("", 0)
        values = {one.name: data.get(one.name, getattr(empty, one.name)) for one in fields(cls)}
        for name, value in values.items():
            items = value if isinstance(value, list) else ()
            if not isinstance(value, type(getattr(empty, name))) or not all(isinstance(item, str) for item in items):
                raise ValueError(f"its {name} is invalid")
        record = cls(**values)
        if not all(map(ID.fullmatch, record.ids)):
            raise ValueError("its id is invalid")
        return record

    @classmethod
    def load(cls, path: Path) -> Record:
        """Read a record. Raises OSError if the file is unreadable, and ValueError if it is invalid."""
        with path.open("rb") as file:
            return cls.parse(json.loads(file.read(MAX_BYTES)))

    @property
    def ids(self) -> list[str]:
        """The current and the former IDs."""
        return [self.id, *self.former]

    def to_json(self) -> str:
        """Return the content of the record's file."""
        return json.dumps(asdict(self), indent=1, sort_keys=True) + "\n"


def read(marker: str) -> Record | None:
    """Return the host's record, or None if it has no ID. Raises OSError or ValueError like `Record.load`."""
    try:
        return Record.load(Path(f"{marker}.json"))
    except FileNotFoundError:
        if os.path.lexists(marker):
            raise ValueError("it is missing") from None
        return None


def answer(marker: str) -> dict[str, Any]:
    """Return the host's `record` for the controller. It is empty if the host has no ID, or there is an `error`."""
    try:
        found = read(marker)
    except (OSError, ValueError) as error:
        return {"record": {}, "error": f"{marker}.json: {error}"}
    return {"record": asdict(found) if found else {}}


@contextmanager
def locked(marker: str) -> Iterator[None]:
    """Hold the lock for the files beside a marker. A machine's aliases write at the same time, and a backup takes no deploy lock."""
    mutex = os.open(f"{marker}.lock", os.O_WRONLY | os.O_CREAT, 0o600)
    try:
        fcntl.flock(mutex, fcntl.LOCK_EX)
        yield
    finally:
        os.close(mutex)


def write(marker: str, record: Record, replaces: Collection[str] | None) -> None:
    """Store the record if the host has no ID or one of `replaces`. None replaces anything.

    Raises:
        ValueError: if the host belongs to another deployment, or its record is invalid.
        OSError: if a file cannot be written.
    """
    # Imported late, because systemd_units imports Ansible, and reading a record must work without Ansible.
    from .systemd_units import replace_file

    with locked(marker):
        if replaces is not None and (found := read(marker)) and found.id not in replaces:
            raise ValueError(f"another run has assigned the host to the deployment {found.id}")
        replace_file(f"{marker}.json", record.to_json(), 0o600)
        replace_file(marker, "\n".join([record.id, *record.names, ""]))
