#!/usr/bin/python
"""Ansible module `gather_packages`: get Debian packages for a host that reaches no mirror. Runs on the controller."""

from __future__ import annotations

DOCUMENTATION = r"""
module: gather_packages
short_description: Download the Debian packages that a host is missing, with their dependencies (internal)
description:
  - Uses the controller's apt to resolve and download the packages that the host would install from the same sources. apt verifies the
    sources against the controller's trusted keys, and the packages against the signed indexes.
  - Writes an archive that the host's apt can use as a repository, and a list of the files in it.
options:
  names: {description: "The packages. If the list is empty, the previous download is kept.",
    type: list, elements: str, required: true}
  status: {description: "A copy of the host's list of packages (/var/lib/dpkg/status).", type: path, required: true}
  sources: {description: "The package sources, in sources.list(5) format.", type: list, elements: str, required: true}
  cache: {description: Directory for apt's lists and files., type: path, required: true}
  dest: {description: "The output path, without the suffixes C(.tar) and C(.txt).", type: path, required: true}
author: Celery Platform
"""

RETURN = r"""
changed:
  description: Whether a new archive was written.
  returned: success
  type: bool
"""

import hashlib
import io
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Sequence
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

#: Names of packages and architectures (Debian Policy 5.6.1, 5.6.8). A host tells them, and they become arguments.
NAME = re.compile(r"[a-z0-9][a-z0-9+.-]+")
#: Of dpkg's list: the host's architecture.
ARCHITECTURE = re.compile(r"^Package: dpkg\n(?:.+\n)*?Architecture: ([a-z0-9-]+)$", re.MULTILINE)
#: Of `apt-get --print-uris`: the name of a file.
FILE = re.compile(r"^'[^']+' (\S+\.deb) ", re.MULTILINE)
#: Where Debian keeps the keys of its own archives.
KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"
#: Lines of apt's output that are told at most.
TOLD = 10


class GatherError(Exception):
    """Packages that cannot be had."""


def run(*command: str | Path) -> bytes:
    """Run a command without input, and return what it prints.

    Raises:
        GatherError: if it fails.
    """
    environment = os.environ | {"LC_ALL": "C.UTF-8"}
    completed = subprocess.run(command, env=environment, capture_output=True, stdin=subprocess.DEVNULL, check=False)  # noqa: S603
    if completed.returncode:
        lines = re.sub(r"://[^/\s]*@", "://", completed.stderr.decode(errors="replace")).strip().splitlines()
        raise GatherError("\n".join([line for line in lines if line.startswith("E: ")][:TOLD] or lines[-TOLD:]))
    return completed.stdout


def download(names: Sequence[str], status: Path, sources: Sequence[str], cache: Path) -> list[Path]:
    """Return the files of packages that are not on a host, and of all that they need.

    Args:
        names: of the packages.
        status: the host's list of packages.
        sources: where they come from.
        cache: folder for apt's lists, one for each set of sources, and files.

    Raises:
        GatherError: if apt cannot get one, or there is no apt.
        OSError: if the folder cannot be written.
    """
    architecture = ARCHITECTURE.search(status.read_text(errors="replace"))
    if odd := [name for name in names if not NAME.fullmatch(name)]:
        raise GatherError(f"invalid package names: {odd}")
    if not sources or not architecture:
        raise GatherError(
            "the host's apt sources include no mirror. Set packages_sources" if architecture else "the host does not run Debian"
        )
    if not shutil.which("apt-get"):
        raise GatherError(
            "the controller has no apt. Run `celery-stack vendor` on Debian or Ubuntu, and copy the inventory's vendor/ directory here"
        )
    # From a folder (a DVD), apt would take them as they lie there.
    text = "".join(f"{source.replace(' file:', ' copy:', 1)}\n" for source in sources)
    root = cache / hashlib.sha256(f"{architecture[1]}\n{text}".encode()).hexdigest()[:12]
    for folder in ("lists/partial", "archives/partial"):
        (root / folder).mkdir(parents=True, exist_ok=True)
    (root / "sources.list").touch(0o600)
    (root / "sources.list").write_text(text)
    is_ubuntu = re.search(rb"(?m)^Package: base-files\n(?:.+\n)*?Version: .*ubuntu", status.read_bytes())
    # In place of all that this machine has of its own, but for its proxy.
    options = {
        "APT::Architecture": architecture[1],
        "APT::Architectures": architecture[1],
        "APT::Install-Recommends": "false",
        "APT::Sandbox::User": "root",
        "APT::Update::Error-Mode": "any",
        "Acquire::Languages": "none",
        "Dir::Cache": root,
        "Dir::Etc::preferences": "/dev/null",
        "Dir::Etc::preferencesparts": "/dev/null",
        "Dir::Etc::sourcelist": root / "sources.list",
        "Dir::Etc::sourceparts": "/dev/null",
        "Dir::Etc::trusted": KEYS.replace("debian", "ubuntu") if is_ubuntu else KEYS,
        "Dir::State": root,
        "Dir::State::status": status,
    }
    apt = ["apt-get", "--quiet=2", *(f"--option={name}={value}" for name, value in options.items())]
    run(*apt, "update")
    with tempfile.TemporaryDirectory(dir=root) as empty:
        # It names only what is not downloaded yet.
        (Path(empty) / "partial").mkdir()
        wanted = run(*apt, f"--option=Dir::Cache::archives={empty}", "--print-uris", "install", "--", *names).decode()
    run(*apt, "--download-only", "install", "--", *names)
    return [root / "archives" / name for name in FILE.findall(wanted)]


def index(files: Sequence[Path]) -> str:
    """Return the index of a repository (`Packages`) that has these files."""
    text = ""
    for file in files:
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        text += f"{run('dpkg-deb', '--field', file).decode()}Filename: ./{file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\n\n"
    return text


def gather(names: Sequence[str], status: Path, sources: Sequence[str], cache: Path, dest: Path) -> bool:
    """Write what a host lacks as a repository; tell whether it is another one than before.

    Raises:
        GatherError: if apt cannot get a package.
        OSError: if a folder cannot be written.
    """
    if not names:
        return False
    files = download(names, status, sources, cache)
    listed, archive = dest.with_name(f"{dest.name}.txt"), dest.with_name(f"{dest.name}.tar")
    text = "".join(f"{file.name}\n" for file in files)
    if listed.exists() and archive.exists() and listed.read_text() == text:
        return False
    packages = index(files).encode()
    dest.parent.mkdir(parents=True, exist_ok=True)
    listed.unlink(missing_ok=True)
    with tarfile.open(archive, "w") as packed:
        entry = tarfile.TarInfo("Packages")
        entry.size = len(packages)
        packed.addfile(entry, io.BytesIO(packages))
        for file in files:
            packed.add(file, file.name)
    # Last, since it says that the archive is whole.
    listed.write_text(text)
    return True


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "names": {"type": "list", "elements": "str", "required": True},
            "status": {"type": "path", "required": True},
            # One may have a login.
            "sources": {"type": "list", "elements": "str", "required": True, "no_log": True},
            "cache": {"type": "path", "required": True},
            "dest": {"type": "path", "required": True},
        }
    )
    status, cache, dest = (Path(module.params[name]) for name in ("status", "cache", "dest"))
    try:
        changed = gather(module.params["names"], status, module.params["sources"], cache, dest)
    except (GatherError, OSError) as error:
        module.fail_json(msg=f"Cannot download the packages: {error}")
    module.exit_json(changed=changed)


if __name__ == "__main__":
    main()
