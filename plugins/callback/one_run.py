"""Callback plugin `one_run`: while one run changes a site, another one from this machine stops before it begins.

Nobody has to enable it. It locks the folder of the inventory (flock), so a run that was killed leaves nothing behind.
"""

from __future__ import annotations

DOCUMENTATION = r"""
name: one_run
type: aggregate
short_description: Prevent concurrent runs against the same environment
description:
  - Locks the inventory directory while a playbook runs. A second playbook that would change the same environment reports which process
    holds the lock, and exits.
  - Read-only playbooks and runs with C(--check) can run concurrently.
"""

import fcntl
import os
import pwd
import re
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from ansible import context
from ansible.plugins.callback import CallbackBase

#: Playbooks that change nothing of a site.
READING = ("dead_letters.yml", "demo.yml", "releases.yml", "status.yml")
OPERATIONS = Path(__file__).resolve().parents[2] / "playbooks" / "operations"
#: The descriptor of each folder that this process has locked. One command can run several playbooks.
LOCKS: dict[str, int] = {}


def close_inherited_locks() -> None:
    """Close the descriptors in a forked worker, which can outlive a killed run."""
    while LOCKS:
        os.close(LOCKS.popitem()[1])


os.register_at_fork(after_in_child=close_inherited_locks)


def holder(path: str) -> str:
    """Return which process has locked a file or folder, whose it is and since when, as far as this system tells."""
    status = os.stat(path)
    place = f"{os.major(status.st_dev):02x}:{os.minor(status.st_dev):02x}:{status.st_ino} "
    try:
        locks = [line for line in Path("/proc/locks").read_text().splitlines() if place in line and " FLOCK " in line]
        process = Path("/proc", re.findall(r"WRITE +(\d+)", "\n".join(locks))[0])
        # Ticks from the boot to the start, the 22nd field (proc_pid_stat(5)), and when the boot was.
        ticks = int((process / "stat").read_text().rpartition(")")[2].split()[19])
        boot = int(re.findall(r"^btime (\d+)", Path("/proc/stat").read_text(), re.MULTILINE)[0])
        since = datetime.fromtimestamp(boot + ticks / os.sysconf("SC_CLK_TCK"), UTC)
        return f"process {process.name} of user {pwd.getpwuid(process.stat().st_uid).pw_name}, running since {since:%Y-%m-%d %H:%M} UTC"
    except (OSError, LookupError):
        return "another process"


class CallbackModule(CallbackBase):
    """Holds the lock as long as its process lives."""

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "one_run"
    CALLBACK_NEEDS_ENABLED = False

    def v2_playbook_on_start(self, playbook: Any) -> None:
        """Lock the site, or end the run.

        Raises:
            SystemExit: if another run has locked it, or it cannot be locked.
        """
        path = Path(playbook._file_name).resolve()
        if context.CLIARGS.get("check") or (path.parent == OPERATIONS and path.name in READING):
            return
        for source in context.CLIARGS.get("inventory") or ():
            # A list of hosts (`localhost,`) is no site.
            if os.path.exists(source):
                # A hosts file stands for its folder, which has the variables.
                folder = os.path.realpath(source if os.path.isdir(source) else os.path.dirname(source))
                if folder not in LOCKS:
                    self._lock(folder)
        # Read by the action check_settings.
        os.environ["CELERY_PLATFORM_LOCKED_BY"] = str(os.getpid())

    def _lock(self, path: str) -> None:
        try:
            lock = os.open(path, os.O_RDONLY)
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self._display.error(
                f"Another run is changing this environment: {holder(path)}. Nothing was changed. Try again when it has finished."
            )
            raise SystemExit(1) from None
        except OSError as error:
            # Ansible would turn this exception into a warning, and continue without the lock.
            self._display.error(f"Cannot lock {path} against concurrent runs: {error.strerror}. Nothing was changed.")
            raise SystemExit(1) from None
        LOCKS[path] = lock
