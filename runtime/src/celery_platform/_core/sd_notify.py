"""Implements systemd's notification protocol (sd_notify(3)), and detects the watchdog and the journal."""

from __future__ import annotations

import _socket
import functools
import logging
import os
import socket
import struct
import sys
from contextlib import closing
from pathlib import Path

logger = logging.getLogger("celery_platform.systemd")


#: Pings per watchdog period, so that one late ping is harmless. sd_watchdog_enabled(3) recommends 2.
PINGS_PER_PERIOD = 3
#: Seconds to wait when nothing reads the notification socket. conmon, which forwards notifications from a container, stops permanently once
#: systemd has been too busy (conn_sock.c, 2.1.12). The service keeps working until the watchdog restarts it. READY=1 has a longer timeout,
#: because it is sent only once.
SEND_TIMEOUT, READY_TIMEOUT = 1, 30


def notify(message: str) -> None:
    """Send a message, such as "READY=1", to systemd. Without NOTIFY_SOCKET, pings and READY=1 are written to HEALTH_FILE, if it is set.

    Errors are only logged, because a worker would mistake them for errors of its broker connection.
    """
    try:
        _send(message)
    except OSError as error:
        _log_once(str(error))


def _send(message: str) -> None:
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        if (file := os.environ.get("HEALTH_FILE")) and ("WATCHDOG=1" in message or "READY=1" in message):
            Path(file).write_text(f"{message}\n")
        return
    # A leading @ is systemd's way to write a socket in the abstract namespace.
    # gevent's socket would ignore the timeout below, and cannot wait in a signal handler.
    with closing(_socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)) as channel:
        # Block in the kernel while the socket is full. With the default timeout that beat sets, Python would retry in a busy loop.
        channel.settimeout(None)
        timeout = READY_TIMEOUT if "READY=1" in message else SEND_TIMEOUT
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", timeout, 0))
        channel.sendto(message.encode(), address.replace("@", "\0", 1) if address.startswith("@") else address)


@functools.cache
def _log_once(error: str) -> None:
    logger.error("Cannot send notifications to systemd: %s", error)


def watchdog_interval() -> float | None:
    """Return the seconds between watchdog pings, or None if systemd does not expect pings from this process."""
    period = int(os.environ.get("WATCHDOG_USEC", 0))
    if not period or os.environ.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
        return None
    return period / 1_000_000 / PINGS_PER_PERIOD


def stderr_is_journal() -> bool:
    """Return whether systemd connected this process's standard error to the journal (JOURNAL_STREAM in systemd.exec(5))."""
    try:
        status = os.fstat(sys.__stderr__.fileno() if sys.__stderr__ else -1)
    except OSError:
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"
