"""The commit that a release records, and the checkout from which a new host gets the same release."""

from __future__ import annotations

import hashlib
import os
import re
from pathlib import Path

from .repository import full_commit, git

#: The number of hexadecimal digits in a recorded commit.
DIGITS = 12


def commit_of(source: Path, files: list[Path]) -> str:
    """Return the abbreviated commit of a directory, with `-dirty` if the files differ from it; '' if the commit has none of the files."""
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

    # `git status` would run the clean filters that the repository's configuration names.
    algorithm = "sha1" if len(commit) == 40 else "sha256"
    is_clean = (
        all(map(os.path.lexists, tracked))
        and all(tracked.get(path) == _blob_hash(path, algorithm) for path in own_files)
        and all(_is_at_commit(submodule, tracked[submodule], files) for submodule in submodules)
    )
    if is_clean:
        return commit[:DIGITS]
    return f"{commit[:DIGITS]}-dirty"


def _blob_hash(path: Path, algorithm: str) -> str:
    content = os.fsencode(os.readlink(path)) if path.is_symlink() else path.read_bytes()
    return hashlib.new(algorithm, b"blob %d\0%s" % (len(content), content)).hexdigest()


def _is_at_commit(submodule: Path, commit: str, files: list[Path]) -> bool:
    """Return whether the packed files of a submodule, if it has any, are those of a commit."""
    packed = [path for path in files if path.is_relative_to(submodule)]
    return not packed or commit_of(submodule, packed) == commit[:DIGITS]


def is_complete(commit: str) -> bool:
    """Return whether a recorded commit had all files of its release."""
    return bool(re.fullmatch("[0-9a-f]+", commit))


def check_out(commit: str, dest: Path, source: Path, *paths: str | Path) -> list[Path]:
    """Check out a commit of the repository around `source` below `dest`, so that the user's work tree stays as it is.

    Returns:
        The places of `source` and of the other `paths` in the checkout. A path outside the repository is returned unchanged.

    Raises:
        OSError: if `source` is in no repository, or that lacks the commit.
    """
    top = Path(git(source, "rev-parse", "--show-toplevel")[0].rstrip("\n"))
    try:
        name = full_commit(top, commit)
    except OSError:
        raise OSError(f"{top} lacks the commit {commit}. In a shallow clone, run git fetch --unshallow, or set fetch-depth: 0") from None
    copy = dest / f"kept-{hashlib.sha256(bytes(top)).hexdigest()[:8]}.git"
    copy.mkdir(mode=0o700, exist_ok=True)
    git(copy, "init", "--quiet")
    # By its name, because no branch need contain it.
    git(copy, "fetch", "--quiet", "--depth=1", top.as_uri(), name)
    git(copy, "checkout", "--quiet", "--force", "--detach", name)
    _check_out_submodules(top, copy)
    git(copy, "clean", "--quiet", "-ffd")
    places = (Path(path).resolve() for path in (source, *paths))
    return [copy / path.relative_to(top) if path.is_relative_to(top) else path for path in places]


def _check_out_submodules(top: Path, copy: Path) -> None:
    """Take the submodules from the user's work tree, which needs neither the network nor a login."""
    entries = git(copy, "config", "--null", "--file=.gitmodules", "--list") if (copy / ".gitmodules").exists() else []
    for key, _, path in (entry.partition("\n") for entry in entries):
        if key.endswith(".path") and git(copy, "ls-files", "-z", "--", path):
            git(copy, "config", f"{key.removesuffix('.path')}.url", top / path)
            git(copy, "-c", "protocol.file.allow=always", "submodule", "--quiet", "update", "--init", "--force", "--", path)
            _check_out_submodules(top / path, copy / path)


def advice(commit: str) -> str:
    """Return the line that follows an error in building a recorded commit."""
    return f"\nA new host needs the commit {commit}, which the other hosts run. If it cannot be built, deploy without --keep-release."
