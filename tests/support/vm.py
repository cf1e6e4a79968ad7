"""A deployed host in QEMU. It has no network access, and is reached only by SSH on the loopback address."""

from __future__ import annotations

import ipaddress
import shlex
import subprocess
import time
from pathlib import Path

from support.sites import free_port
from support.vm_image import RUNS, Image, run
from support.waiting import wait_for

QEMU = "qemu-system-x86_64"
DISKS = ("root", "runs")


def base_command(folder: Path, accelerator: str) -> list[str | Path]:
    """Return a QEMU command that boots the folder's kernel, and that does not outlive the tests."""
    machine = ["-accel", accelerator, "-smp", "2", "-m", "4096", "-nodefaults", "-display", "none", "-no-reboot"]
    return ["setpriv", "--pdeathsig=KILL", QEMU, *machine, "-kernel", folder / "vmlinuz"]


def choose_accelerator(folder: Path) -> str:
    """Return `kvm` if the kernel boots with it, and `tcg` otherwise. In a nested machine, /dev/kvm can exist and not work."""
    command = [*base_command(folder, "kvm"), "-serial", "stdio", "-append", "console=ttyS0 panic=-1"]
    try:
        console = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=20).stdout
    except subprocess.TimeoutExpired:
        return "tcg"
    return "kvm" if b"Unable to mount root fs" in console else "tcg"


class Machine:
    """A virtual machine that boots from an image without changing it."""

    def __init__(self, image: Image) -> None:
        self.image = image
        self.folder = image.folder
        self.accelerator = choose_accelerator(self.folder)
        self.ssh_config = self.folder / "ssh_config"
        self.ssh = ["ssh", "-F", str(self.ssh_config)]
        self.port, self.redis_port = free_port(), free_port()
        self.qemu: subprocess.Popen[bytes] | None = None
        self.connection: subprocess.Popen[bytes] | None = None
        self.ssh_config.write_text(
            f"Host vm\n HostName 127.0.0.1\n Port {self.port}\n ControlPath {self.folder}/control\n"
            f"Host *\n User root\n IdentityFile {self.folder}/id_ed25519\n IdentitiesOnly yes\n BatchMode yes\n LogLevel ERROR\n"
            f" UserKnownHostsFile {self.folder}/known_hosts\n StrictHostKeyChecking accept-new\n ConnectTimeout 60\n"
        )
        # Killing QEMU loses the guest's page cache with any disk format. With qcow2, QEMU also keeps the location of newly written
        # clusters in memory until the guest flushes the disk. Those writes are lost too, as in a real disk's volatile cache.
        for disk in DISKS:
            backing = ["-F", "raw", "-b", self.folder / f"{disk}.raw"]
            run("qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=4096", *backing, self.folder / f"{disk}.qcow2")

    def boot(self) -> None:
        """Start the machine, and wait until systemd has finished booting."""
        started = time.monotonic()
        interface = ipaddress.ip_interface(self.image.interface)
        self.qemu = qemu = subprocess.Popen(
            [
                *base_command(self.folder, self.accelerator),
                *("-initrd", self.folder / "initrd.img", "-append", "root=/dev/vda rw console=ttyS0 panic=-1 mitigations=off"),
                *("-serial", f"file:{self.folder}/console"),
                *(word for disk in DISKS for word in ("-drive", f"file={self.folder}/{disk}.qcow2,format=qcow2,if=virtio,cache=writeback")),
                *(
                    "-nic",
                    f"user,model=virtio-net-pci,restrict=on,net={interface.network},hostfwd=tcp:127.0.0.1:{self.port}-{interface.ip}:22",
                ),
            ],
            stdin=subprocess.DEVNULL,
        )

        def answers() -> bool:
            assert qemu.poll() is None, f"QEMU exited.\n{self.console()}"
            return subprocess.run([*self.ssh, "-o", "ConnectTimeout=20", "-n", "vm", "true"], capture_output=True).returncode == 0

        wait_for("SSH", answers, seconds=200, every=2, why=self.console)
        tunnel = ["-o", "ExitOnForwardFailure=yes", "-L", f"127.0.0.1:{self.redis_port}:127.0.0.1:6379"]
        self.connection = subprocess.Popen([*self.ssh, "-M", "-N", "-n", *tunnel, "vm"], stderr=subprocess.DEVNULL)
        wait_for("the SSH connection", (self.folder / "control").exists, seconds=60)
        # The command fails if a unit has failed, which is for the tests to report.
        self.run("systemctl is-system-running --wait || true", seconds=1200)
        print(f"\nBooted with {self.accelerator} in {time.monotonic() - started:.0f} s", flush=True)

    def cut_power(self) -> None:
        """Kill QEMU with SIGKILL."""
        for process in (self.qemu, self.connection):
            if process:
                process.kill()
                process.wait()
        (self.folder / "control").unlink(missing_ok=True)

    def run(self, script: str, seconds: float = 600) -> str:
        """Return the output of a shell script in the machine; raise AssertionError if it fails."""
        result = subprocess.run([*self.ssh, "-n", "vm", script], text=True, capture_output=True, timeout=seconds)
        assert result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}"
        return result.stdout.strip()

    def show(self, *units: str) -> dict[str, dict[str, str]]:
        """Return some of systemd's properties for each unit."""
        text = self.run(f"systemctl show --property=ActiveState,NRestarts,ControlGroup {shlex.join(units)}")
        states = [dict(line.split("=", 1) for line in block.splitlines()) for block in text.split("\n\n")]
        return dict(zip(units, states, strict=True))

    def runs(self, application: str) -> dict[str, list[str]]:
        """Return the events that the application's tasks have recorded, by task ID."""
        events: dict[str, list[str]] = {}
        log = f"{RUNS}/{application}/log"
        for line in self.run(f"[ ! -e {log} ] || cat {log}").splitlines():
            task, _, event = line.partition(" ")
            events.setdefault(task, []).append(event)
        return events

    def console(self) -> str:
        """Return the end of the console's output."""
        path = self.folder / "console"
        return path.read_text(errors="replace")[-4000:] if path.exists() else ""

    def journal(self) -> str:
        """Return the end of the workers', Redis's and the kernel's logs."""
        return self.run("journalctl --boot --lines=60 --unit='celery*' --unit=redis-server; dmesg | tail -n 20")
