"""Checks that a security profile does not block the signals that enforce time limits, for `celery-platform check`."""

from __future__ import annotations

import os
import signal

from billiard.pool import SIG_SOFT_TIMEOUT


def denied_signals() -> list[str]:
    """Return the names of the signals that time limits need and that this process may not send to its own child."""
    return [signal.Signals(number).name for number in (SIG_SOFT_TIMEOUT, signal.SIGTERM, signal.SIGKILL) if not _can_signal_child(number)]


def _can_signal_child(number: int) -> bool:
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            # If no signal arrives, the child ends when the parent closes the pipe.
            os.close(writer)
            os.read(reader, 1)
        finally:
            os._exit(0)
    try:
        os.kill(child, number)
    except PermissionError:
        return False
    finally:
        os.close(reader)
        os.close(writer)
        os.waitpid(child, 0)
    return True
