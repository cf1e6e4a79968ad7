"""A host with the real sshd, sudo and PAM. ssh starts sshd as its ProxyCommand, so nothing listens on a port.

Each login has a mount namespace with the host's own accounts and policies. This machine's files stay unchanged.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from support.collection import Project

NEEDS = ("mounts", "openssh-client", "openssh-server", "openssl", "sudo")
PASSWORD, SECRET, ID = "password-of-deploy", "s3cret-of-the-test", 54321
LOGIN = """#!/bin/sh -e
echo login >> {folder}/logins
for name in passwd group shadow sudoers pam.d; do mount --bind {folder}/etc/$name /etc/$name; done
mount -t tmpfs none /run
mkdir /run/sshd
exec /usr/sbin/sshd -i -f {folder}/sshd_config -E {folder}/sshd.log
"""
SSHD = """HostKey {folder}/key
AuthorizedKeysFile {folder}/key.pub
StrictModes no
Subsystem sftp internal-sftp
"""
PAM = """auth requisite pam_faillock.so preauth dir={folder}/faillock
auth optional pam_exec.so quiet expose_authtok {folder}/count attempts
auth sufficient pam_unix.so nodelay use_first_pass
auth optional pam_exec.so quiet expose_authtok {folder}/count failures
auth [default=die] pam_faillock.so authfail dir={folder}/faillock
account required pam_permit.so
session required pam_permit.so
"""
SUDOERS = """Defaults iolog_dir={folder}/io, !compress_io, !syslog, !fqdn, logfile={folder}/sudo.log
root ALL=(ALL:ALL) ALL
deploy ALL=(ALL:ALL) ALL
"""


class HardenedHost:
    """The host `one`, whose account `deploy` needs a sudo password."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.project = folder, Project(folder)
        self.home = folder / "deploy"
        folder.chmod(0o755)
        (folder / "etc/pam.d").mkdir(parents=True)
        (folder / "root").mkdir()
        subprocess.run(["install", "-d", "-o", str(ID), self.home], check=True)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key"], check=True)
        hashed = subprocess.check_output(["openssl", "passwd", "-6", "-stdin"], input=PASSWORD, text=True).strip()
        files = {"login": LOGIN, "sshd_config": SSHD, "etc/pam.d/sudo": PAM, "etc/sudoers": SUDOERS, "logins": ""}
        files["count"] = '#!/bin/sh\n[ -z "$(cat)" ] || echo attempt >> {folder}/$1\n'
        files["etc/passwd"] = (
            f"root:x:0:0::{folder}/root:/bin/sh\nsshd:x:100:65534::/run/sshd:/bin/false\ndeploy:x:{ID}:{ID}::{self.home}:/bin/sh\n"
        )
        files |= {"etc/group": f"root:x:0:\ndeploy:x:{ID}:\n", "etc/shadow": f"root:*:::::::\ndeploy:{hashed}:::::::\n"}
        for name, text in files.items():
            (folder / name).write_text(text.format(folder=folder))
            (folder / name).chmod(0o755 if text.startswith("#!") else 0o644)
        for counter in (folder / "attempts", folder / "failures"):
            counter.touch()
            counter.chmod(0o666)
        options = f"-F none -o ProxyCommand='unshare --mount {folder}/login' -o UserKnownHostsFile={folder}/known_hosts"
        self.variables: dict[str, Any] = {
            "ansible_host": "one.invalid",
            "ansible_user": "deploy",
            "ansible_become_password": PASSWORD,
            "ansible_python_interpreter": "/usr/bin/python3",
            "ansible_ssh_private_key_file": f"{folder}/key",
            "ansible_ssh_common_args": f"{options} -o StrictHostKeyChecking=accept-new",
            "ansible_control_path_dir": f"{folder}/sockets",
            "ansible_timeout": 120,
            "celery_app_name": "shop",
            "__lock_directory": f"{folder}/lock",
        }
        self.names = ["one"]
        self.project.use_checkout()
        self.project.environment["ANSIBLE_LOCAL_TEMP"] = str(self.project.home / "tmp")

    def append(self, file: str, line: str) -> None:
        """Add a line to a file such as `etc/sudoers` or `sshd_config`."""
        with (self.folder / file).open("a") as opened:
            opened.write(f"{line}\n")

    def count(self, name: str) -> int:
        """Return the number of SSH `logins`, or of `attempts` or `failures` with a sudo password."""
        return len((self.folder / name).read_text().splitlines())

    def recorded_input(self) -> bytes:
        """Return all input that sudo has logged."""
        return b"".join(file.read_bytes() for name in ("stdin", "ttyin") for file in self.folder.glob(f"io/**/{name}"))

    def write(self, name: str, validate: str = "true", **keywords: Any) -> dict[str, Any]:
        """Return a task that writes SECRET to a file in the account's home, after the module has run a shell script there."""
        (script := self.folder / f"validate-{name}").write_text(f"cd {self.home}; {validate}")
        file = {"path": f"{self.home}/{name}", "content": SECRET, "validate": f"sh {script} %s", "owner": "deploy", "group": "deploy"}
        return {"celery_platform.stack.config_files": {"files": [file]}, **keywords}

    def attempt(self, *command: str | Path, **environment: str) -> tuple[int, str]:
        """Return the exit status and output of a command, in a project whose inventory is hosts.yml."""
        hosts = {"hosts": dict.fromkeys(self.names), "vars": self.variables}
        self.project.write({"hosts.yml": json.dumps({"celery_worker": hosts})})
        return self.project.attempt(*command, **environment)

    def play(self, *tasks: dict[str, Any], **environment: str) -> str:
        """Return the verbose output of a play that must succeed."""
        self.project.write({"play.yml": json.dumps([{"hosts": "all", "gather_facts": False, "tasks": tasks}])})
        status, output = self.attempt("ansible-playbook", "-i", "hosts.yml", "play.yml", "-vvv", **environment)
        assert status == 0, output[-6000:]
        return output


@contextmanager
def hardened_host() -> Iterator[HardenedHost]:
    """Yield a new host, and end its connections afterwards."""
    # pytest's directories are too long for the sockets, and closed to the host's account.
    with tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as folder:
        try:
            yield HardenedHost(Path(folder))
        finally:
            for socket in Path(folder).glob("sockets/*"):
                subprocess.run(["ssh", "-F", "none", "-S", socket, "-O", "exit", "one.invalid"], capture_output=True)
