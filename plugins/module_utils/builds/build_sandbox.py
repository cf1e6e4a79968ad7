"""A sandbox for building packages, which run code of their own: a transient unit of systemd, as a user who owns nothing else."""

from __future__ import annotations

import hashlib
import os
import pwd
import re
import shlex
import shutil
import stat
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from ..host import systemctl
from ..host.ownership import BUILD_CACHES, BUILD_USER
from .build_home import Home

USER = BUILD_USER
#: As for the services (roles/common/templates/sandbox.conf.j2), but for what compilers and their tests look at.
SANDBOX = {
    "User": USER,
    "UMask": "0022",
    "NoNewPrivileges": "yes",
    "CapabilityBoundingSet": "",
    "ProtectSystem": "strict",
    "ProtectHome": "yes",
    # What the application's group may read besides.
    "InaccessiblePaths": "-/etc/celery -/var/lib/celery -/var/log/celery",
    "PrivateTmp": "yes",
    "PrivateDevices": "yes",
    "ProtectClock": "yes",
    "ProtectControlGroups": "yes",
    "ProtectHostname": "yes",
    "ProtectKernelLogs": "yes",
    "ProtectKernelModules": "yes",
    "ProtectKernelTunables": "yes",
    "ProtectProc": "invisible",
    "RestrictAddressFamilies": "AF_INET AF_INET6 AF_UNIX",
    "RestrictNamespaces": "yes",
    "RestrictRealtime": "yes",
    "RestrictSUIDSGID": "yes",
    "SystemCallFilter": "@system-service",
    "SystemCallErrorNumber": "EPERM",
}
VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


def is_possible() -> bool:
    """Tell whether this host has systemd and the user, and this process may use both."""
    return os.getuid() == 0 and Path("/run/systemd/system").is_dir() and any(entry.pw_name == USER for entry in pwd.getpwall())


def own(paths: Iterable[Path], user: str) -> None:
    """Give folders and files, with all that is in them, to a user and his group; links are not followed."""
    entry = pwd.getpwnam(user)
    for path in paths:
        os.chown(path, entry.pw_uid, entry.pw_gid, follow_symlinks=False)
        for folder, folders, files in os.walk(path):
            for name in folders + files:
                os.chown(os.path.join(folder, name), entry.pw_uid, entry.pw_gid, follow_symlinks=False)


def seal(folders: Iterable[Path]) -> None:
    """Give a build's output to root, and remove the write permission of others, so that it cannot change after it was checked."""
    for top in folders:
        # Top down: once a directory is sealed, its entries cannot be replaced.
        os.chown(top, 0, 0, follow_symlinks=False)
        mode = top.lstat().st_mode
        if not stat.S_ISLNK(mode) and mode & 0o022:
            top.chmod(stat.S_IMODE(mode) & ~0o022)
        if stat.S_ISDIR(mode):
            seal(top.iterdir())


class Sandbox:
    """Runs commands that may write to some folders of a release, and to a cache.

    Args:
        release: The release's folder, which stays root's.
        folders: Those in it that may be written to. The first is the user's home.
        group: Whose releases stand there. Each has a cache of its own, /var/cache/celery-build/<group>: what one application's packages
            leave there, no other's finds.
    """

    def __init__(self, release: Path, folders: list[Path], group: str) -> None:
        self.folders = folders
        self.group = group
        self.cache = Path(BUILD_CACHES, group)
        self.properties = dict(SANDBOX)
        # No dash: systemd applies the drop-ins of every prefix that ends in one, such as celery-.service.d (systemd.unit(5)).
        self.unit = f"celery_build_{hashlib.sha256(bytes(release)).hexdigest()[:12]}.service"
        self.variables = release.with_name(f".{release.name}.environment")
        self.script = release.with_name(f".{release.name}.command")
        # Of a run that was killed, this may go on.
        systemctl.run(None, "stop", self.unit)

    def prepare(self, environment: Mapping[str, str], requirements: list[Path]) -> dict[str, str]:
        """Create the folders and hand root's configuration over to the build; return the environment for its commands.

        Args:
            environment: Root's, with pip's options as variables.
            requirements: Files whose options are rewritten where they name a location that the build cannot read.

        Raises:
            HostError: if the configuration cannot be read or copied.
        """
        for folder in self.folders:
            folder.mkdir(exist_ok=True)
        self.folders[0].chmod(0o700)
        home = Home(self.folders[0], self.output)
        for file in requirements:
            file.write_text(home.requirements(file.read_text()))
        prepared = home.environment(environment, "".join(file.read_text() for file in requirements))
        if (home.path / ".ssh").exists():
            # ssh finds its keys through the passwd file, not through HOME.
            user = pwd.getpwnam(USER)
            (home.path / "passwd").write_text(f"{USER}:x:{user.pw_uid}:{user.pw_gid}::{home.path}:{user.pw_shell}\n")
            self.properties["BindReadOnlyPaths"] = f"{home.path}/passwd:/etc/passwd"
            self.properties["InaccessiblePaths"] += " -/run/nscd"
        own(self.folders, USER)
        return prepared

    def account(self) -> dict[str, Any]:
        """Return the options with which `subprocess` runs a command as the build user, outside the sandbox."""
        return {"user": USER, "group": pwd.getpwnam(USER).pw_gid, "extra_groups": [] if self.group == "root" else [self.group]}

    def output(self, command: list[str]) -> str | None:
        """Run a program of the system in the sandbox; return its output, or None if it fails."""
        completed = subprocess.run(self.command(command, {}, Path("/")), capture_output=True, stdin=subprocess.DEVNULL)  # noqa: S603
        return None if completed.returncode else os.fsdecode(completed.stdout)

    def command(self, command: list[str], environment: Mapping[str, str], folder: Path) -> list[str]:
        """Return what runs a command in the sandbox.

        Its environment comes from a file: that of a unit can be read by all users.
        """
        caches = {name: str(self.cache / tool) for name, tool in (("PIP_CACHE_DIR", "pip"), ("UV_CACHE_DIR", "uv"))}
        variables = caches | dict(environment) | {"HOME": str(self.folders[0]), "USER": USER, "LOGNAME": USER}
        for file in (self.variables, self.script):
            file.unlink(missing_ok=True)
            file.touch(mode=0o600)
        # systemd.exec(5), EnvironmentFile=.
        quoted = {name: re.sub(r'(["\\`$])', r"\\\1", value) for name, value in variables.items() if VARIABLE.fullmatch(name)}
        self.variables.write_text("".join(f'{name}="{value}"\n' for name, value in quoted.items()))
        # Not on the unit's command line: systemd expands variables there, and a daemon-reload just before the start corrupts it.
        self.script.write_text(f"exec {shlex.join(command)}\n")
        properties = self.properties | {
            "CacheDirectory": f"{USER}/{self.group}",
            "EnvironmentFile": str(self.variables),
            "LoadCredential": f"command:{self.script}",
            "ReadWritePaths": " ".join(f'"-{folder}"' for folder in self.folders),
            "WorkingDirectory": str(folder),
        }
        if self.group != "root":
            # The folder of releases is for the application alone.
            properties["SupplementaryGroups"] = self.group
        options = [f"--property={name}={value}" for name, value in properties.items()]
        arguments = ["/bin/sh", f"/run/credentials/{self.unit}/command"]
        return ["systemd-run", "--quiet", "--pipe", "--wait", "--collect", f"--unit={self.unit}", *options, "--", *arguments]

    def close(self) -> None:
        """Give the folders to root, and remove the home, the variables and the script."""
        self.variables.unlink(missing_ok=True)
        self.script.unlink(missing_ok=True)
        shutil.rmtree(self.folders[0], ignore_errors=True)
        seal(folder for folder in self.folders if folder.exists())
