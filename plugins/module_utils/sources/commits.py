"""The commit that a release records."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from .repository import git

#: The number of hexadecimal digits in a recorded commit.
DIGITS = 12


def commit_of(source: Path, files: list[Path], requirements: Iterable[Path] = ()) -> str:
    """Return the abbreviated commit of a directory, with `-dirty` if the files differ from it; '' if the commit has none of the files.

    The files in `requirements` are compared too if the commit has them, because they determine the release even if they are not packed.
    """
    try:
        commit = git(source, "rev-parse", "--verify", "--quiet", "HEAD")[0].strip()
        entries = git(source, "ls-tree", "-r", "-z", "HEAD")
    except OSError:
        return ""

    tracked: dict[Path, str] = {}
    submodules: set[Path] = set()
    for entry in entries:
        description, _, name = entry.partition("\t")
        _, kind, digest = description.split()
        tracked[source / name] = digest
        if kind == "commit":
            submodules.add(source / name)

    own_files = [path for path in files if submodules.isdisjoint(path.parents)]
    if tracked.keys().isdisjoint(own_files):
        return ""

    # Hash the files here, because `git status` would run the clean filters that the repository's configuration names.
    algorithm = "sha1" if len(commit) == 40 else "sha256"
    differing = [path for path in own_files if tracked.get(path) != _blob_hash(_content(path), algorithm)]
    is_clean = (
        all(map(os.path.lexists, tracked))
        and _differ_only_by_conversion(source, differing, tracked, algorithm)
        and all(_is_at_commit(submodule, tracked[submodule], files) for submodule in submodules)
        and not any(_is_edited(path, commit, algorithm) for path in requirements)
    )
    if is_clean:
        return commit[:DIGITS]
    return f"{commit[:DIGITS]}-dirty"


def _differ_only_by_conversion(source: Path, files: list[Path], tracked: dict[Path, str], algorithm: str) -> bool:
    """Return whether files equal their blobs but for the CRLF line endings with which Git checks them out."""
    if not all(tracked.get(path) == _blob_hash(_content(path).replace(b"\r\n", b"\n"), algorithm) for path in files):
        return False
    if not files:
        return True
    # Ignore an error: Git cannot read `core.autocrlf=input` as a boolean.
    with suppress(OSError):
        if git(source, "config", "--null", "--type=bool", "--default=false", "core.autocrlf") == ["true"]:
            return True
    return {source / name for name in git(source, "ls-files", "-z", "--", ":(attr:eol=crlf)")}.issuperset(files)


def _is_edited(path: Path, commit: str, algorithm: str) -> bool:
    """Return whether a commit has a text file, but with other lines."""
    try:
        saved = git(path.parent, "rev-parse", "--verify", "--quiet", f"{commit}:./{path.name}")[0].strip()
        content = _content(path)
    except OSError:
        return False
    return saved not in (_blob_hash(content, algorithm), _blob_hash(content.replace(b"\r\n", b"\n"), algorithm))


def _content(path: Path) -> bytes:
    return os.fsencode(os.readlink(path)) if path.is_symlink() else path.read_bytes()


def _blob_hash(content: bytes, algorithm: str) -> str:
    return hashlib.new(algorithm, b"blob %d\0%s" % (len(content), content)).hexdigest()


def _is_at_commit(submodule: Path, commit: str, files: list[Path]) -> bool:
    """Return whether the packed files of a submodule, if it has any, are those of a commit."""
    packed = [path for path in files if path.is_relative_to(submodule)]
    return not packed or commit_of(submodule, packed) == commit[:DIGITS]
