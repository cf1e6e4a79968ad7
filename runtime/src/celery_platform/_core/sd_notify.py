"""DOCSTRING."""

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


#: Signs of life in each period of the watchdog, so that one late one does not count (sd_watchdog_enabled(3) advises 2).
PINGS_PER_PERIOD = 3
#: Seconds to wait while nobody reads what is told: conmon, which passes it on from a container, never does again after systemd was too
#: busy once (conn_sock.c, 2.1.12). The watchdog then restarts the service, which works meanwhile. That it is ready is told only once.
SEND_TIMEOUT, READY_TIMEOUT = 1, 30


def notify(message: str) -> None:
    """Send a message ("READY=1") to systemd. Where none listens, HEALTH_FILE names the file that has the last sign of life, if any.

    An error is only logged: a worker would take it for one of its connection to the broker.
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
        # Where nobody reads, the kernel waits. Python, with the timeout that beat gives all sockets, would try again without a pause.
        channel.settimeout(None)
        patience = READY_TIMEOUT if "READY=1" in message else SEND_TIMEOUT
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", patience, 0))
        channel.sendto(message.encode(), address.replace("@", "\0", 1) if address.startswith("@") else address)


@functools.cache
def _log_once(error: str) -> None:
    logger.error("Cannot send notifications to systemd: %s", error)


def watchdog_interval() -> float | None:
    """Return the seconds between two signs of life, or None if systemd expects none of this process."""
    period = int(os.environ.get("WATCHDOG_USEC", 0))
    if not period or os.environ.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
        return None
    return period / 1_000_000 / PINGS_PER_PERIOD


def stderr_is_journal() -> bool:
    """Tell whether systemd connected this process's standard error to the journal (systemd.exec(5), JOURNAL_STREAM)."""
    try:
        status = os.fstat(sys.__stderr__.fileno() if sys.__stderr__ else -1)
    except OSError:
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"
