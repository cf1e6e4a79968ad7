"""Checks that a service keeps notifying systemd's watchdog, without a bound on wall-clock time."""

from __future__ import annotations

from support.managers import Manager
from support.waiting import wait_for


def wait_for_signs(manager: Manager, count: int) -> None:
    """Wait for `count` more watchdog notifications; raise AssertionError if they stop."""
    start = len(manager.heard)
    wait_for(f"{count} watchdog notifications", lambda: sum("WATCHDOG=1" in text for _, text in manager.heard[start:]) >= count)
