"""The layout of a release's archive, and its reproducible encoding."""

from __future__ import annotations

import gzip
import io
import json
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from ..builds.build_system import builders
from ..builds.project_install import NAME_FILE, VERSION_FILE
from ..builds.requirements_file import INDEX_OPTIONS, SOURCE, Line
from .dependencies import constraints_for
from .selection import ALWAYS_EXCLUDED, files_of
from .version import version_file

#: The time of every packed file, in seconds since 1970: 1 January 2000. Wheels are zip files, which refuse times before 1980.
PACKED_TIME = 946_684_800
#: The file from which a new host's deploy learns the Python versions that a copied release supports. It does not affect the ID.
REQUIRED_PYTHON = "required-python.json"


class Link(str):
    """The target of a symbolic link, in place of a file's content."""

    __slots__ = ()


#: A name in the archive, and its content.
Entry = tuple[str, Path | bytes | Link]


def requires_source(lines: Iterable[Line]) -> bool:
    """Return whether the requirements install the application's own directory, as `-e .` does."""
    return any(line.address == SOURCE for line in lines)


def contents(
    source: Path,
    lines: list[Line],
    runtime: Path,
    files: list[Path],
    *,
    python_path: Iterable[str] = (),
    install: bool = True,
    state_paths: Iterable[str] = (),
    state: str = "",
    group: str = "",
    build_id: str = "",
    locked: bool = False,
    without_extras: Sequence[str] = (),
    build_commands: Sequence[str] = (),
    build_packages: Sequence[str] = (),
    directory_name: str = "",
) -> Iterator[Entry]:
    """Yield the entries of a release. Their order and content decide its ID. modules/celery_release.py describes the options."""
    yield from _application(source, files, state_paths, state)
    for path in files_of(runtime, (*ALWAYS_EXCLUDED, "tests")):
        yield f"runtime/{path.relative_to(runtime)}", path

    yield "requirements.txt", _text(line for line in lines if not line.is_constraint)
    yield "constraints.txt", _text(line for line in lines if line.is_constraint)
    yield "indexes.txt", _text(line for line in lines if line.options and set(line.options) <= set(INDEX_OPTIONS))
    yield "runtime-constraints.txt", constraints_for(lines, runtime).encode()

    is_project = source.is_dir() and builders(source) is not None
    if install and is_project and directory_name:
        yield NAME_FILE, directory_name.encode()
    manifest: dict[str, object] = {
        "python_path": list(python_path),
        "install": install and is_project,
        "group": group,
    }
    optional = {
        "build_id": build_id,
        "locked": locked,
        "without_extras": without_extras,
        "build_commands": build_commands,
        "build_packages": sorted(build_packages),
    }
    manifest |= {name: value for name, value in optional.items() if value}
    yield "release.json", json.dumps(manifest).encode()


def _application(source: Path, files: list[Path], state_paths: Iterable[str], state: str) -> Iterator[Entry]:
    if not source.is_dir():
        yield "app/.keep", b""
        yield f"wheels/{source.name}", source
        return
    if not files:
        yield "app/.keep", b""
    if version := version_file(source):
        yield f"app/{VERSION_FILE}", version.encode()
    writable = [source / path for path in state_paths]
    for file in files:
        if not any(file.is_relative_to(path) for path in writable):
            yield f"app/{file.relative_to(source)}", file
    for path in writable:
        name = path.relative_to(source)
        yield f"app/{name}", Link(f"{state}/{name}")


def _text(lines: Iterable[Line]) -> bytes:
    return "".join(f"{line.text}  # {line.origin}\n" for line in lines).encode()


def pack(entries: Iterable[Entry]) -> bytes:
    """Return a tar archive that depends only on names, contents, links and the executable bit. Raises OSError."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name, content in entries:
            info = tarfile.TarInfo(name)
            info.mode = 0o644
            info.mtime = PACKED_TIME
            if isinstance(content, Path) and content.is_symlink():
                content = Link(content.readlink())
            if isinstance(content, Link):
                info.type = tarfile.SYMTYPE
                info.linkname = content
                archive.addfile(info)
                continue
            if isinstance(content, Path):
                if content.stat().st_mode & 0o100:
                    info.mode = 0o755
                content = content.read_bytes()
            info.size = len(content)
            archive.addfile(info, io.BytesIO(content))
    return buffer.getvalue()


def write(path: Path, entries: Iterable[Entry]) -> None:
    """Replace a compressed archive in one step. Only its owner can read it. Raises OSError."""
    partial = path.with_suffix(".partial")
    partial.touch(mode=0o600)
    partial.write_bytes(gzip.compress(pack(entries), mtime=0))
    partial.rename(path)
