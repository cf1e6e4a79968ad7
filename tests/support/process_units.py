"""Answers `systemctl` with real child processes, for tests of repairs on a machine without systemd."""

from __future__ import annotations

import re
import signal
import socket
import subprocess
from pathlib import Path

from ansible_collections.celery_platform.stack.plugins.module_utils.host.systemd_units import DROP_IN, Systemd, replace_link

from support.waiting import wait_for


class ProcessUnit:
    """A managed service that listens on a loopback port. It also stands in for the AnsibleModule that runs `systemctl`."""

    def __init__(self, folder: Path, name: str, command: list[str], port: int) -> None:
        self.folder, self.name, self.command, self.port = folder, name, command, port
        self.process: subprocess.Popen[bytes] | None = None
        self.starts = 0
        (folder / f"{name}.d").mkdir(parents=True)
        (folder / f"{name}.d/celery-platform.conf").touch()
        self.systemd = Systemd(self, str(folder), str(folder))  # type: ignore[arg-type]

    def start(self) -> bool:
        """Start the process, and return whether it listens."""
        with (self.folder / "journal").open("ab") as journal:
            process = self.process = subprocess.Popen(self.command, stdout=journal, stderr=journal)
        self.starts += 1
        wait_for(self.name, lambda: process.poll() is not None or self._listens(), seconds=60)
        if (drop_in := self.folder / f"{self.name}.d/{DROP_IN}").exists():
            replace_link(f"{self.folder}/{self.name}.fingerprint", re.findall(r"-sfT (\S+)", drop_in.read_text())[0])
        return process.poll() is None

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Stop the process with the signals that systemd sends."""
        if self.process:
            self.process.send_signal(number)
            self.process.send_signal(signal.SIGCONT)
            self.process.wait(60)
        self.process = None

    def freeze(self) -> None:
        """Suspend the process."""
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        status = Path(f"/proc/{self.process.pid}/status")
        wait_for("the suspension", lambda: "(stopped)" in status.read_text(), seconds=60)

    def run_command(self, command: list[str]) -> tuple[int, str, str]:
        """Run a command of systemctl or journalctl."""
        if command[0] == "journalctl":
            return 0, (self.folder / "journal").read_text()[-1000:], ""
        verb = command[1]
        if verb == "kill" and self.process:
            self.process.send_signal(signal.Signals[command[2].replace("--signal=", "SIG")])
        if verb in ("stop", "restart"):
            self.stop()
        if verb in ("start", "restart"):
            return int(not self.start()), "", ""
        state = "inactive" if not self.process else "active" if self.process.poll() is None else "failed"
        fixed = "SubState=\nResult=exit-code\nUnitFileState=enabled\nFragmentPath=\nDropInPaths=\n"
        return 0, f"ActiveState={state}\nMainPID={self.process.pid if self.process else 0}\n{fixed}", ""

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0
