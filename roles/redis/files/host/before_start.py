"""Prepare the files of Redis for a start: reduce the state file to the master's address, and cut a damaged tail off the append-only file.

Usage: before_start.py USER STATE_FILE CONFIGURATION_FILE...
"""

from __future__ import annotations

import mmap
import os
import pwd
import re
import shutil
import sys
import time
from pathlib import Path

from redis_client import DAMAGED, aof_manifest, configuration, incremental_files, settings_of, write_file
from safe_paths import sync_directory

#: Copies of damaged files that are kept.
COPIES = 3
#: Bytes that must stay free after a whole file is copied.
SPARE = 256 * 2**20
#: Bytes at the end of a file in which its last command is sought, before the whole file is parsed.
WINDOW = 2**20

COMMAND = re.compile(rb"\*([1-9]\d{0,9})\r\n(?=\$\d{1,3}\r\n([A-Za-z][\w.-]*)\r\n)")
ARGUMENT = re.compile(rb"\$(\d{1,12})\r\n")
ANNOTATION = re.compile(rb"#TS:\d+\r\n")


def end_of_command(data: mmap.mmap, command: re.Match[bytes]) -> int | None:
    """Return the offset after a command; None if it is incomplete or malformed."""
    position = command.end()
    for _ in range(int(command[1])):
        argument = ARGUMENT.match(data, position)
        if not argument:
            return None
        position = argument.end() + int(argument[1]) + 2
        if data[position - 2 : position] != b"\r\n":
            return None
    return position


def ends_with_command(data: mmap.mmap) -> bool:
    """Return whether a complete command ends the file, reading only its end."""
    position, first = len(data), max(0, len(data) - WINDOW)
    while (position := data.rfind(b"*", first, position)) >= 0:
        if (command := COMMAND.match(data, position)) and end_of_command(data, command) == len(data):
            return True
    return False


def find_damage(data: mmap.mmap) -> tuple[int, int]:
    """Return the offset of the first damage, and the last offset before it that is outside a transaction."""
    position = complete = 0
    in_transaction = False
    while True:
        if annotation := ANNOTATION.match(data, position):
            position = annotation.end()
        elif (command := COMMAND.match(data, position)) and (end := end_of_command(data, command)):
            position = end
            in_transaction = {b"multi": True, b"exec": False}.get(command[2].lower(), in_transaction)
        else:
            return position, complete
        if not in_transaction:
            complete = position


def save_copy(path: Path, offset: int, directory: Path) -> Path:
    """Copy a file, or only its bytes from the offset on if space is short, and return the copy. Raises OSError if that fails."""
    directory.mkdir(mode=0o700, exist_ok=True)
    for old in sorted(directory.glob("[0-9]*.aof*"), reverse=True)[COPIES - 1 :]:
        old.unlink()
    whole = shutil.disk_usage(directory).free > path.stat().st_size + SPARE
    copy = directory / f"{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}-{path.name}{'' if whole else f'.from-{offset}'}"
    partial = directory / "partial"
    try:
        with path.open("rb") as source, partial.open("wb") as target:
            source.seek(0 if whole else offset)
            shutil.copyfileobj(source, target)
            target.flush()
            os.fsync(target.fileno())
        partial.rename(copy)
    finally:
        partial.unlink(missing_ok=True)
    sync_directory(directory)
    return copy


def repair(manifest: Path) -> None:
    """Cut a damaged tail off the newest append-only file. Raises OSError or ValueError if a file is unreadable."""
    # Just after a rewrite has begun, the newest file is empty and the tail is in the one before it.
    files = [path for path in incremental_files(manifest) if path.stat().st_size] if manifest.exists() else []
    if not files:
        return
    path = files[-1]
    with path.open("r+b") as file:
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            if ends_with_command(data):
                return
            size, (damage, complete) = len(data), find_damage(data)
            if damage == size:
                return
            if any(end_of_command(data, command) for command in COMMAND.finditer(data, damage + 1)):
                print(f"<3>{path} is damaged at byte {damage}, and valid commands follow. It was left unchanged.")
                return
        copy = save_copy(path, complete, manifest.parent.parent / DAMAGED)
        file.truncate(complete)
        os.fsync(file.fileno())
    print(f"<4>Cut {size - complete} damaged bytes off the end of {path}. The last writes before the crash may be lost. Copy: {copy}")


def reduce_state(path: Path) -> None:
    """Drop everything but `replicaof` from the file into which CONFIG REWRITE writes all settings. Raises OSError if that fails."""
    lines = path.read_text(errors="replace").splitlines()
    write_file(str(path), "".join(f"{line}\n" for line in lines if line.startswith("replicaof ")), (os.getuid(), os.getgid()))


def main(user: str, state: str, *files: str) -> None:
    """Prepare the files as the user of Redis, who controls them."""
    if os.getuid() == 0:
        account = pwd.getpwnam(user)
        os.initgroups(user, account.pw_gid)
        os.setgid(account.pw_gid)
        os.setuid(account.pw_uid)
    if not os.path.exists(state):
        sys.exit(f"<3>{state} is missing, so Redis could start as an empty master. Run site.yml.")
    reduce_state(Path(state))
    try:
        repair(aof_manifest(settings_of(configuration(*files))))
    except (OSError, ValueError) as error:
        # Redis decides whether it can start.
        print(f"<3>The append-only file could not be checked or repaired: {error}")


if __name__ == "__main__":
    main(*sys.argv[1:])
