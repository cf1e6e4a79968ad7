"""Wheels of all that a release needs, gathered on the controller for hosts that reach no package index."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from . import host_configuration
from .build_errors import HostError
from .requirements_file import INDEX_OPTIONS, SOURCE, BadRequirements, Line, give_way, without_logins
from .url_logins import encode_index_logins

#: The newest glibc that wheels may want (2.28, as uv takes it for Linux); Debian 12 has 2.36.
NEWEST_GLIBC, OLDEST_GLIBC = 28, 5
#: The address of a repository, in a requirement.
REPOSITORY = re.compile(r"(^|@\s*)\w+\+\w+://")
#: Lines of a tool's output that are told at most.
TOLD = 10


def gather(
    lines: Sequence[Line],
    more: Sequence[str],
    constraints: str,
    targets: Sequence[str],
    dest: Path,
    environment: Mapping[str, str],
    locked: bool = False,
    build_id: str = "",
) -> Path:
    """Return a folder with the wheels of requirements and of all that these need in turn.

    What it once gathered is kept, since the same lines stand for the same wheels.

    Args:
        lines: The application's requirements and constraints.
        more: Further requirements, and what builds packages from source.
        constraints: Versions that are wanted where the application leaves them open, as lines.
        targets: What the hosts have: version of Python and machine (`3.11.2-x86_64`).
        dest: Folder for such folders.
        environment: Environment variables of pip. Those that say where the index is are told to uv as well.
        locked: Whether `lines` are a lock, whose versions hold whatever the packages declare.
        build_id: With a new value, the wheels are downloaded again, without the caches of pip and uv.

    Raises:
        BadRequirements: if one is no package of an index, has no wheel, or they do not go together.
        OSError: if the folder cannot be written.
    """
    if sources := [line for line in lines if line.address.startswith(SOURCE) or REPOSITORY.search(line.text)]:
        told = without_logins(sources[0].text)
        raise BadRequirements(f"{sources[0].origin}: {told} must be built from source, but celery_app_vendor requires wheels")
    texts = {
        "wanted.txt": "".join(f"{text}\n" for text in (*(line.text for line in lines if _is_wanted(line)), *more)),
        "own.txt": "".join(f"{line.text}\n" for line in lines if line.is_constraint),
        "ours.txt": constraints,
    }
    key = hashlib.sha256(without_logins(repr((sorted(texts.items()), sorted(targets)))).encode() + build_id.encode()).hexdigest()[:12]
    texts["indexes.txt"] = "".join(f"{line.text}\n" for line in lines if line.options and set(line.options) <= set(INDEX_OPTIONS))
    texts["locked.txt"] = "".join(f"{line.text}\n" for line in lines if locked and line.requirement)
    folder = dest / f"wheels-{key}"
    if not folder.exists():
        if build_id:
            environment = {**environment, "PIP_NO_CACHE_DIR": "1", "UV_NO_CACHE": "1"}
        dest.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=dest) as name:
            work = Path(name)
            for file, text in texts.items():
                (work / file).touch(0o600)
                (work / file).write_text(text)
            for target in sorted(set(targets)):
                _gather(work, *target.split("-"), {**os.environ, **environment})
            (work / "wheels").rename(folder)
    return folder


def _is_wanted(line: Line) -> bool:
    """Tell whether a line names a package, or an index."""
    return not line.is_constraint and (not line.options or set(line.options) <= set(INDEX_OPTIONS))


def uv_like_pip(environment: Mapping[str, str], indexes: str, subject: str) -> tuple[str, dict[str, str]]:
    """Return the path of uv, and an environment in which it uses the same indexes as pip, which installs what uv resolves.

    Args:
        environment: The controller's environment.
        indexes: The index options of the application's requirements.
        subject: The beginning of an error message.

    Raises:
        BadRequirements: if uv is missing, or pip would use another index.
    """
    try:
        environment = {
            **environment,
            **{name: value for name, (value, _) in host_configuration.pip_options(environment, "download").items()},
        }
    except HostError as error:
        raise BadRequirements(f"{subject}: {error}") from error
    environment = encode_index_logins(environment)
    if sources := host_configuration.indexes_only_of_uv(environment, indexes):
        raise BadRequirements(
            f"{subject}: pip ignores the package index configured in {', '.join(sources)}, and would "
            "use the public index. Set PIP_INDEX_URL in celery_app_build_environment"
        )
    certificates = {"SSL_CERT_FILE": environment.get("PIP_CERT"), "SSL_CLIENT_CERT": environment.get("PIP_CLIENT_CERT")}
    environment = {
        # Like pip, and like a build on the host. By default, uv considers only the first index that has a package.
        "UV_INDEX_STRATEGY": "unsafe-best-match",
        **host_configuration.uv_variables(environment, indexes),
        **{name: path for name, path in certificates.items() if path},
        **environment,
    }
    uv = shutil.which("uv", path=f"{Path(sys.executable).parent}{os.pathsep}{environment.get('PATH', os.defpath)}")
    if not uv:
        raise BadRequirements(f"{subject}: this requires uv, which is not installed on the controller")
    return uv, environment


def _gather(work: Path, python: str, machine: str, environment: Mapping[str, str]) -> None:
    """Gather the wheels for one Python into the folder `wheels`."""
    uv, environment = uv_like_pip(environment, (work / "indexes.txt").read_text(), "cannot download the wheels (celery_app_vendor)")
    # pip would judge markers by the Python that it runs in.
    resolve = [uv, "pip", "compile", "--quiet", "--no-header", "--no-annotate", "--only-binary=:all:", f"--python-version={python}"]
    resolve += [f"--python-platform={machine}-unknown-linux-gnu", "--output-file=pins.txt", "wanted.txt", "--constraint=own.txt"]
    resolve += ["--override=locked.txt", *host_configuration.uv_arguments(environment)]

    def choose(tested: str) -> None:
        (work / "tested.txt").write_text(tested)
        _run([*resolve, "--constraint=tested.txt"], work, environment)

    # What the application pins wins over what we would choose.
    give_way((work / "ours.txt").read_text(), choose, BadRequirements)
    major, minor, _ = python.split(".")
    platforms = [f"manylinux_2_{glibc}_{machine}" for glibc in range(NEWEST_GLIBC, OLDEST_GLIBC - 1, -1)]
    platforms += [f"manylinux{name}_{machine}" for name in ("2014", "2010", "1")]
    download = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--only-binary=:all:", "--dest=wheels", "-r", "pins.txt"]
    download += ["-r", "indexes.txt"]
    download += [f"--python-version={major}.{minor}", "--implementation=cp", *(f"--platform={name}" for name in platforms)]
    _run([*download, f"--abi=cp{major}{minor}", "--abi=abi3", "--abi=none"], work, environment)


def _run(command: Sequence[str], work: Path, environment: Mapping[str, str]) -> None:
    """Run a command.

    Raises:
        BadRequirements: if it fails.
    """
    completed = subprocess.run(  # noqa: S603
        command, cwd=work, env=environment, capture_output=True, text=True, errors="replace", stdin=subprocess.DEVNULL
    )
    if completed.returncode:
        told = [line for line in without_logins(completed.stderr).splitlines() if line.strip() and not re.match(r"\s*WARNING", line)]
        raise BadRequirements("cannot download the wheels (celery_app_vendor): " + "\n".join(told[-TOLD:]))
