#!/usr/bin/python
"""Ansible module `_python_archive`: fetch a standalone Python for a host. Runs on the controller."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _python_archive
short_description: Fetch a standalone Python with uv, and package it for a host
description:
  - Private. uv verifies the download against its own list of checksums, and a local archive against I(sha256).
options:
  version: {description: "Such as C(3.12) or C(3.12.8).", type: str, required: true}
  architecture: {description: "The host's architecture, such as C(x86_64).", type: str, required: true}
  prefix: {description: The directory on the host into which the result is unpacked., type: str, required: true}
  dest: {description: The cache directory on the controller., type: path, required: true}
  mirror: {description: The URL of a mirror of python-build-standalone's releases., type: str, default: ""}
  archive: {description: An archive on the controller to use instead of a download., type: path}
  sha256: {description: The checksum of I(archive)., type: str}
author: Celery Platform
"""

RETURN = r"""
path: {description: The archive for the host., returned: success, type: str}
"""

import hashlib
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.builds.python_download import PythonSource
from ..module_utils.builds.requirements_file import without_logins
from ..module_utils.host.generated import create_ignored


def _owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid, member.gid, member.uname, member.gname = 0, 0, "root", "root"
    member.mode = 0o755 if member.mode & 0o100 else 0o644
    return member


def package(version: str, architecture: str, prefix: str, dest: str, mirror: str = "", archive: str = "", sha256: str = "") -> Path:
    """Return the archive for a host, from the cache if possible. The arguments are the module's options.

    Raises:
        OSError: if uv cannot get that version, or the checksum differs.
    """
    if not re.fullmatch(r"\w{1,20}", architecture):
        raise OSError("the host reports an invalid architecture")
    request = f"cpython-{version}-linux-{architecture}-gnu"
    result = Path(dest, f"{request}-{hashlib.sha256(f'{prefix} {sha256}'.encode()).hexdigest()[:12]}.tar.gz")
    if result.exists():
        return result
    create_ignored(result.parent, mode=0o755)
    with tempfile.TemporaryDirectory(dir=dest) as name:
        work = Path(name).resolve()
        environment = PythonSource(mirror, archive, sha256).environment(os.environ, version, architecture, work)
        environment |= {"UV_PYTHON_DOWNLOADS": "manual", "UV_SYSTEM_CERTS": "1"}
        command = [sys.executable, "-m", "uv", "python", "install", "--no-bin", f"--install-dir={work}/python", request]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)  # noqa: S603
        if done.returncode:
            raise OSError(" ".join(without_logins(done.stderr).split())[-800:])
        installed = next(work.glob("python/cpython-*")).resolve()
        # uv has written this machine's path into the configuration that compilers read.
        for file in installed.glob("lib/python3*/_sysconfigdata_*.py"):
            file.write_text(file.read_text().replace(str(installed), prefix))
        with tarfile.open(work / result.name, "w:gz", compresslevel=1) as tar:
            tar.add(installed, ".", filter=_owned_by_root)
        (work / result.name).replace(result)
    return result


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            **{name: {"type": "str", "required": True} for name in ("version", "architecture", "prefix")},
            "dest": {"type": "path", "required": True},
            "mirror": {"type": "str", "default": "", "no_log": True},
            "archive": {"type": "path"},
            "sha256": {"type": "str"},
        },
        required_together=[("archive", "sha256")],
    )
    try:
        module.exit_json(changed=False, path=str(package(**{name: value or "" for name, value in module.params.items()})))
    except OSError as error:
        module.fail_json(
            msg=f"Cannot get Python {module.params['version']}: {error}\nCheck celery_app_python and celery_app_python_download."
        )


if __name__ == "__main__":
    main()
