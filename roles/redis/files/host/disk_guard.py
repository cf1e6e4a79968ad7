"""Keep Redis from running into a full disk, where replicas crash and acknowledged writes can be lost.

Disk blocks are allocated beyond the end of the append-only file, so appends succeed even if another program fills the disk at once.
While space is short, Redis refuses new data but lets workers take tasks. Before the reserve is used up, it refuses all writes.

Usage: disk_guard.py SETTINGS.json
"""

from __future__ import annotations

import ctypes
import enum
import json
import os
import shutil
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from redis_client import (
    PAUSED_MAXMEMORY,
    Client,
    RedisError,
    aof_manifest,
    configuration,
    connect,
    endpoint,
    incremental_files,
    settings_of,
    wait_for,
)

#: Seconds between two looks at the disk, and between two looks at Redis while nothing changes.
INTERVAL = 0.2
RECHECK = 2
#: Seconds between two attempts to shrink the append-only file, or to hand over to a replica.
RETRY = 10
#: Seconds that a handover may take.
FAILOVER_TIME = 30
#: fallocate(2): allocate blocks without changing the file's size.
KEEP_SIZE = 1

LIBC = ctypes.CDLL(None)
LIBC.fallocate64.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]


class Level(enum.Enum):
    """Which writes Redis accepts; the value is the journal's message."""

    OPEN = "<5>There is enough disk space. Redis accepts all writes."
    PAUSED = "<3>The disk is nearly full. Redis refuses new tasks; workers can still take tasks."
    STOPPED = "<3>The disk is full. Redis refuses all writes."


#: The defaults of Redis for the settings that the guard changes.
DEFAULTS = {"maxmemory": "0", "auto-aof-rewrite-percentage": "100", "replica-priority": "100", "min-replicas-to-write": "0"}
#: A rewrite would need space, and a paused replica must not become the master. Any eviction policy would now delete every key.
PAUSE = {"maxmemory": PAUSED_MAXMEMORY, "maxmemory-policy": "noeviction", "auto-aof-rewrite-percentage": "0", "replica-priority": "0"}
OVERRIDES = {Level.OPEN: {}, Level.PAUSED: PAUSE, Level.STOPPED: PAUSE | {"min-replicas-to-write": "1000", "min-replicas-max-lag": "10"}}


def reserved(status: os.stat_result) -> int:
    """Return the bytes that are allocated beyond the end of a file."""
    return max(0, status.st_blocks * 512 - status.st_size)


class Guard:
    """Watches the disk of one Redis."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.reserve = settings["reserve_mb"] * 2**20
        self.manifest = aof_manifest(self.configured())
        self.client: Client | None = None
        self.level = Level.OPEN
        self.checked = self.next_attempt = 0.0

    def configured(self) -> dict[str, str]:
        """Return the settings in the files of Redis."""
        return DEFAULTS | {"min-replicas-max-lag": "10"} | settings_of(configuration(*self.settings["files"]))

    def free(self) -> int:
        """Return the free bytes on the disk of the append-only files."""
        return shutil.disk_usage(self.manifest.parent if self.manifest.parent.exists() else self.manifest.parent.parent).free

    def fill_reserve(self) -> int:
        """Allocate the reserve as far as the disk allows, and return its size in bytes."""
        # The files change during a rewrite, and are absent during a replica's first synchronization.
        with suppress(FileNotFoundError, ValueError):
            *earlier, current = incremental_files(self.manifest)
            for path in earlier:
                # Redis no longer appends to these, and truncating releases their reserve.
                if reserved(status := path.stat()) > self.reserve // 8:
                    os.truncate(path, status.st_size)
            with current.open("r+b") as file:
                status = os.fstat(file.fileno())
                missing = self.reserve - reserved(status)
                if missing > self.reserve // 8 and self.free() > missing + self.reserve // 2:
                    # Where the file system cannot do this, the reserve stays empty and only free space counts.
                    LIBC.fallocate64(file.fileno(), KEEP_SIZE, status.st_size, self.reserve)
                return reserved(os.fstat(file.fileno()))
        return 0

    def level_for(self, room: int) -> Level:
        """Return the level for the bytes that Redis can still append."""
        if room < self.reserve / 4:
            return Level.STOPPED
        # Resuming needs more room than pausing, so that the level does not flap.
        return Level.PAUSED if room < self.reserve * (2 if self.level is Level.OPEN else 2.5) else Level.OPEN

    def apply(self, client: Client, level: Level) -> None:
        """Configure Redis for a level."""
        configured = self.configured()
        wanted = {name: configured[name] for name in OVERRIDES[Level.STOPPED] if name in configured} | OVERRIDES[level]
        client("CONFIG", "SET", *(word for pair in wanted.items() for word in pair))

    def step(self) -> None:
        """Look at the disk once, and act. Raises OSError or RedisError if Redis cannot be reached."""
        level, now = self.level_for(self.fill_reserve() + self.free()), time.monotonic()
        if level is self.level and now < self.checked + (RECHECK if level is Level.OPEN else 0):
            return
        reconnected = self.client is None
        client = self.client = self.client or connect(self.settings["server"])
        # Redis may have been restarted or reconfigured, and so may this process.
        paused = client.pairs("CONFIG", "GET", "maxmemory")["maxmemory"] == PAUSED_MAXMEMORY
        if level is not self.level or paused == (level is Level.OPEN) or (reconnected and paused):
            self.apply(client, level)
            print(level.value, flush=True)
            if self.level is Level.OPEN:
                # Gives the replicas' guards time to notice a disk that they share.
                self.next_attempt = now + RECHECK
        self.level, self.checked = level, now
        if level is not Level.OPEN and now > self.next_attempt:
            self.next_attempt = now + RETRY
            if not self.shrink(client):
                self.hand_over(client)

    def shrink(self, client: Client) -> bool:
        """Start a rewrite of the append-only file if that frees space and fits on the disk; return whether it was started."""
        state, needed = client.info("persistence"), int(client.info("memory")["used_memory_dataset"]) + self.reserve // 4
        if state["aof_rewrite_in_progress"] == "1" or int(state.get("aof_current_size", 0)) < 2 * needed or self.free() < needed:
            return False
        client("BGREWRITEAOF")
        return True

    def hand_over(self, client: Client) -> None:
        """Make a replica the master, if this is the master and a replica has disk space."""
        if not self.settings["sentinels"] or not any(map(self.has_room, replicas(client))):
            return
        self.apply(client, Level.STOPPED)
        try:
            written = int(client.info("replication")["master_repl_offset"])
            wait_for("replicas that have all writes", lambda: all(int(one["offset"]) >= written for one in replicas(client)), RETRY)
            new = self.fail_over()
            client("REPLICAOF", *new)
            client("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
            print(f"<4>Handed over to {new[0]}, which has disk space.", flush=True)
            client("CONFIG", "REWRITE")
        finally:
            self.apply(client, self.level)

    def has_room(self, replica: dict[str, str]) -> bool:
        """Return whether a replica answers and is not paused."""
        with suppress(OSError, RedisError):
            client = Client(replica["ip"], int(replica["port"]), self.settings["server"])
            return client.pairs("CONFIG", "GET", "maxmemory")["maxmemory"] != PAUSED_MAXMEMORY
        return False

    def fail_over(self) -> list[str]:
        """Order a failover, and return the new master's address and port. Raises OSError or RedisError if there is none."""
        name = self.settings["master_name"]
        for address in self.settings["sentinels"]:
            try:
                sentinel = Client(*endpoint(address), self.settings["server"])
                old = sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)
                break
            except OSError:
                continue
        else:
            raise ConnectionError("no Sentinel answers")
        sentinel("SENTINEL", "FAILOVER", name)
        master: list[str] = wait_for(
            "the failover", lambda: (new := sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)) != old and new, FAILOVER_TIME
        )
        return master


def replicas(client: Client) -> list[dict[str, str]]:
    """Return the synchronized replicas of a master."""
    lines = [value for name, value in client.info("replication").items() if name.removeprefix("slave").isdigit()]
    return [replica for line in lines if (replica := dict(part.split("=") for part in line.split(",")))["state"] == "online"]


def main(path: str) -> None:
    """Guard the disk until the process is stopped."""
    guard, reported = Guard(json.loads(Path(path).read_text())), ""
    stopped: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, _: stopped.append(number))
    while not stopped:
        try:
            guard.step()
            reported = ""
        except (OSError, RedisError) as error:
            guard.client = None
            if str(error) != reported:
                print(f"<4>Cannot control Redis: {error}", flush=True)
            reported = str(error)
        time.sleep(INTERVAL)
    # Nothing else would let Redis accept writes again.
    if guard.client and guard.level is not Level.OPEN:
        guard.apply(guard.client, Level.OPEN)


if __name__ == "__main__":
    main(sys.argv[1])
